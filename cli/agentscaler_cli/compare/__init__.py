"""Judges the operator's record: what would a service save, is it safe to switch, and what has it saved? Pure.

Read the modules in this order:

- `readings` selects the scraped values that belong to one object.
- `usage` is what pods cost: pod-hours, core-hours and GiB-hours.
- `record` turns the readings of a dry run into stretches of time, and sums their pod-hours.
- `differences` finds the periods in which the recommendation differed most from the real count.
- `objectives` says whether the clients' latency and errors missed the objectives in such a period.
- `forecast` says how many pod-hours mode Auto would have used.
- `readiness` lists what is missing before a switch.
- `switch` compares the time before a switch with the time after it.
- `result` contains all of these for one service.
- `fleet` adds up the results of many services.
"""
