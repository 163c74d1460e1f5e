"""Do runs take longer in fuller pods?

Run times can show a ceiling, above which a pod only gets slower. They can also prove that a concurrency is harmless.
`concurrency.run_time_learning` calls these modules, and stores their conclusions.

Modules, in reading order:

- `cohorts` groups the runs that started at about the same time. `horizon` chooses when pods report a run.
- `curve` finds a ceiling from runs that take longer in fuller pods, with the errors from `curve_fit`.
- `proof` shows that runs are no slower up to some concurrency, with the scores from `proof_evidence`.
"""
