"""The programs that run in the cluster. They import nothing from this repository except the load plan."""
