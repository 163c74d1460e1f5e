"""The values that a decision reads and returns. They are frozen dataclasses, and contain no scaling rules.

- The inputs are `policy` (what the user wants), `target` (what Kubernetes reports) and `observation` (the metrics).
- `state` is what the operator has learned in earlier decisions. Its larger parts have their own modules, such as
  `load`, `capacity`, `memory` and `search`.
- `context` bundles these four for the rules.
- The output is `decision`, which contains the new `settings` and the next state.

The other modules define parts of these values, and helpers for them.
"""
