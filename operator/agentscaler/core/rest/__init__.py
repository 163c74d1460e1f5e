"""Rests: the operator skips the decisions for an unused service.

Computing the same decision for an idle service again and again wastes CPU. During a *rest*, the operator still reads
the metrics whenever a decision is due, but repeats its last decision instead of computing a new one.

Invariant: later decisions are the same as they would be without a rest. The simulator therefore does not model rests.

- `lifecycle` decides when a rest begins and ends. Start there.
- `signals` says whether the metrics show an unused service, and whether they have changed.
- `catch_up` learns from the skipped decisions afterwards.
- `record` defines what the operator remembers about a rest.
"""
