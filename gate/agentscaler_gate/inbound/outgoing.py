"""Lists the connections that the agent has opened to other servers.

A run that calls its own Service keeps its worker while it waits for a second run. If such runs use all workers, the
pod is deadlocked. `nested.py` recognizes that by outgoing connections that stay silent, and gets them from this module.

Question: which of the pod's TCP connections could be a run's call to another run? All containers of a pod share one
network namespace, so the kernel's socket table shows the agent's connections to the gate.

Invariant: the result has no incoming connection, and none that the gate or a service mesh's proxy has opened. It also
has none to the *egress proxy*, the gate's own port through which the agent calls model providers.

Example: the agent has accepted a run on port 8000, calls a model through the egress proxy, and calls its own Service on
port 80. Only the last connection is in the result.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from agentscaler_gate.inbound.bypass import LINKERD_PORT
from agentscaler_gate.transport.socket_diag import State, TcpSocket, tcp_sockets

_MESH_PORTS: Final = (LINKERD_PORT, 15006)
"""The ports on which the proxies of Linkerd and Istio accept the connections of other pods."""
_PROC: Final = Path("/proc")
"""The kernel's directory of processes."""


def outgoing(agent_port: int | None, egress_port: int | None) -> list[TcpSocket] | None:
    """Return the agent's connections, without those to the egress proxy. Return None if the kernel lists no socket."""
    listeners = list(tcp_sockets(State.LISTEN))
    if not listeners:  # the gate itself listens, so the kernel does not offer the list
        return None
    listening_ports = {listener.local_port for listener in listeners}
    # A mesh's proxy is known by the user ID of its listener. A listener with the gate's own ID is not such a proxy.
    mesh_uids = {listener.uid for listener in listeners if listener.local_port in _MESH_PORTS} - {os.geteuid()}
    gate_inodes = _sockets_of_process(os.getpid())
    agent_inodes = _sockets_of_server({listener.inode for listener in listeners if listener.local_port == agent_port})

    def is_call_of_agent(connection: TcpSocket) -> bool:
        is_incoming = connection.local_port in listening_ports
        is_of_a_proxy = connection.uid in mesh_uids or connection.inode in gate_inodes
        is_to_egress_proxy = connection.within_pod and connection.remote_port == egress_port
        if is_incoming or is_of_a_proxy or is_to_egress_proxy:
            return False
        # If the gate cannot see the agent's processes, every remaining connection can be the agent's.
        return not agent_inodes or connection.inode in agent_inodes

    return list(filter(is_call_of_agent, tcp_sockets(State.ESTABLISHED)))


def _sockets_of_server(listener_inodes: set[int]) -> set[int]:
    """Return the inodes of all sockets of the processes that own one of these listeners, and of their descendants.

    This matters outside Kubernetes, where the socket table has the connections of the whole host. In a pod, the gate
    usually sees no process of another container, so the result is empty.
    """
    parent_by_pid = dict(_processes_with_parents())
    inodes_by_pid = {pid: _sockets_of_process(pid) for pid in parent_by_pid}
    server_pids = {pid for pid, inodes in inodes_by_pid.items() if inodes & listener_inodes}
    # Each iteration adds one generation of descendants.
    while children := {pid for pid, parent in parent_by_pid.items() if parent in server_pids} - server_pids:
        server_pids |= children
    return {inode for pid in server_pids for inode in inodes_by_pid[pid]}


def _processes_with_parents() -> Iterator[tuple[int, int]]:
    """Yield the ID of each visible process, and that of its parent."""
    for directory in _PROC.glob("[0-9]*"):
        with suppress(OSError, IndexError):  # the process has ended
            # The file reads "PID (NAME) STATE PARENT ...", and the name can contain spaces and parentheses.
            fields_after_name = (directory / "stat").read_bytes().rpartition(b")")[2].split()
            yield int(directory.name), int(fields_after_name[1])


def _sockets_of_process(pid: int) -> set[int]:
    """Return the inodes of a process's sockets, or nothing if the gate may not read them."""
    inodes = set()
    with suppress(OSError):
        for descriptor in (_PROC / str(pid) / "fd").iterdir():
            with suppress(OSError):
                kind, _, inode = descriptor.readlink().name.partition(":")  # as in "socket:[12345]"
                if kind == "socket":
                    inodes.add(int(inode.strip("[]")))
    return inodes
