"""Guards: the rules that bound a decision, whatever the load needs.

A *guard* is a function that inspects the context, and yields lower or upper bounds with their cause. To add one, add a
member to `Cause`, write the guard in the module for its subject, and list it in `priority.GUARDS`.
"""
