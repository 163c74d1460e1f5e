"""Reads the protocols that pass through the gate: server-sent events, WebSockets, long polling and jobs. No I/O.

An open connection does not always mean that the agent is working, and a finished response does not always mean that it
is done. These modules observe the traffic, without changing it, so that the gate can tell the difference.
"""
