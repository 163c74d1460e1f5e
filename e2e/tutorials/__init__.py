"""The commands of the README and of the tutorials, run as typed on the cluster of `make kind-up`."""
