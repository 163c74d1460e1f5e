"""Observation of what passes through the gate: server-sent events, WebSockets, long polling and jobs. No I/O."""
