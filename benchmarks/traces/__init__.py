"""Download the public traces from their authors, and derive the loads of the control benchmark."""
