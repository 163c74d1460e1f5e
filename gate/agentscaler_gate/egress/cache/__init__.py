"""The response cache of the egress proxy. It keeps responses in memory only, and separately for each credential."""
