"""The commands that compare policies in virtual time: `simulate` and `backtest`."""
