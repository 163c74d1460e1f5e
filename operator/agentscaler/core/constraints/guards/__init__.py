"""Guards: the rules that bound a decision, whatever the load needs.

The operator first computes what the load needs, and then applies the bounds of all guards. A *guard* is a function that
inspects the service, and yields lower or upper bounds on a setting, each with a cause that the user is shown. For
example, one guard forbids a scale-in while metrics are missing.

To add a guard, add a member to `Cause` and to `REMEDIES`, write the guard in the module for its subject, and list it in
`priority.GUARDS`. Users read the first line of its docstring in docs/reference/replica-rules.md.
"""
