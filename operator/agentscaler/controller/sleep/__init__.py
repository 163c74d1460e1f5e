"""Everything that the controller does for services that sleep. The core decides when (`estimators.demand.sleep`).

The observe stage calls `inspector`, and the apply stage calls `writer`. They share only the object's `state`.
"""
