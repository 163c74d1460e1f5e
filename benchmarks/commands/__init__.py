"""The CPU time and the peak memory of the commands. `__main__` measures, on files from `inputs`."""
