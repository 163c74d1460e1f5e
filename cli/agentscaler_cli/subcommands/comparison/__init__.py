"""`agentscaler compare`. Start with `compare`, which has `judge` read the `sources` of each service.

`output` and `report` show a dry run, `change_output` a switch, and `fleet_output` and `fleet_report` many services.
"""
