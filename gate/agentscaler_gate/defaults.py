"""The defaults of the gate's options. The operator uses them to describe and compare gates."""

from __future__ import annotations

from typing import Final

WORKERS: Final = 8
"""The limit on concurrent runs until `tuning.json` sets one."""
QUEUE_SIZE: Final = 100
LARGEST_QUEUE: Final = 1000
"""The default queue grows up to this size if runs are short. They would fill it long before a new pod is ready."""
DRAIN_SECONDS: Final = 3
RUN_METHODS: Final = ("POST",)
RUN_PATHS: Final = ("/*",)
STANDBY_HOLD_SECONDS: Final = 120
TERMINATION_LOG: Final = "/dev/termination-log"
"""The kubelet's file for a container's last message. A gate writes to it to make its `postStart` hook fail."""
SERVICE_VARIABLE: Final = "AGENTSCALER_SERVICE"
"""Identifies the service of a gate or a standby. It is no flag, because an older image would refuse to start."""
PODS_VARIABLE: Final = "AGENTSCALER_STANDBY_PODS"
"""NAME:PORT of the ready pods in DNS. It is no flag, because a pinned older gate image would reject one."""
UID_VARIABLE: Final = "AGENTSCALER_POD_UID"
"""The uid of a standby's pod. A request that names it comes from a client that can read the pod."""
AGENT_IPS_VARIABLE: Final = "AGENTSCALER_AGENT_IPS"
"""The pod's addresses, with commas. The gate prefers them to loopback. It is no flag, for the sake of older images."""
PROXIES_VARIABLE: Final = "FORWARDED_ALLOW_IPS"
"""The proxies that the agent trusts. uvicorn and gunicorn read the same variable."""
