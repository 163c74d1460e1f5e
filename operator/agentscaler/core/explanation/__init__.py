"""The diagnosis, conditions and summary of a decision. Nothing here affects scaling."""
