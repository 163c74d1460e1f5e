"""The gate's overhead, compared with direct requests and with Go's reverse proxy."""
