"""Sizing pods that export only their own metrics, and whose capacity the user has not stated.

Such metrics can hide an overload: a pod with 4 busy threads and a long queue reports 4 runs and a normal latency.

- `peak` plans a pod for clearly less than the most runs that one was seen to hold.
- `steps` lets scale-in raise the load per pod only a little at a time.
- `harm` detects a step that has left too few pods.

`estimators.scrapes` measures the hidden wait for a thread, also for pods whose capacity the user has stated.
"""
