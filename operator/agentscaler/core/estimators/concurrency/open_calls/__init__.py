"""What do a pod's open calls to the model provider show about its capacity?

A run that waits inside a pod has no open call. The calls therefore show a ceiling before any run has ended.

Modules, in reading order:

- `knee` finds the number of runs above which a pod opens no more calls.
- `evidence` collects the counts for that.
- `fit` compares those counts with each possible capacity.
"""
