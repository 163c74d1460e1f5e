"""One declarative module per agent framework, with its metric names, defaults and native settings."""
