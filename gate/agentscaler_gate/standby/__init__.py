"""The standby: a gate without an agent, which holds the requests of a sleeping service and hands them over."""
