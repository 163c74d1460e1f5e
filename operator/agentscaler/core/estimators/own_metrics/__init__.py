"""Sizing pods that export only their own metrics. Such metrics can hide the runs that wait for a thread.

`peak` plans a pod for less than it was seen to hold. `steps` lets scale-in raise the load per pod only a little at a
time. `estimators.scrapes` measures the hidden wait, also for pods whose capacity the user has stated.
"""
