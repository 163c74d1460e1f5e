"""What all commands share at the terminal: their options, errors, files and formatting."""
