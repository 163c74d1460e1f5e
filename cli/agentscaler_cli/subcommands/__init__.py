"""What each command does: it reads the cluster or files, calls a library, and prints the result.

`agentscaler_cli.commands` lists the commands, so start there. The libraries are the packages `adopt`, `compare`,
`inject` and `simulate` beside it, which print nothing.

- `run` starts the operator, and `crds` prints its CRD.
- `inspection` shows what the operator does.
- `adoption` prepares an existing workload.
- `comparison` judges a dry run.
- `simulation` compares policies in virtual time.
"""
