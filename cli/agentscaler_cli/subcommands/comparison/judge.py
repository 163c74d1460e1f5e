"""Reads and judges one service."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from threading import Lock

from agentscaler.core.model.policy import Mode, Policy
from agentscaler.files.manifest_objects import Body
from agentscaler.policy import mapping
from agentscaler.policy.resolve import resolve
from agentscaler_cli.access.archive import Archive, History
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.prometheus import Servers
from agentscaler_cli.access.service import service, signal_request
from agentscaler_cli.compare.differences import Difference, largest_differences
from agentscaler_cli.compare.forecast import forecast
from agentscaler_cli.compare.readiness import Omissions, Present, missing
from agentscaler_cli.compare.readings import MAX_PAUSE_SECONDS, Own, last_misfit
from agentscaler_cli.compare.record import Record, record_of
from agentscaler_cli.compare.result import JudgedDifference, Result
from agentscaler_cli.compare.switch import Change, Totals, totals
from agentscaler_cli.subcommands.comparison import sources
from agentscaler_cli.subcommands.comparison.sources import Identity, steps_until
from agentscaler_cli.terminal.formatting import unix
from agentscaler_cli.terminal.manifest import spec_of


class Judge:
    """Judges services over one period. Several threads may use it at once."""

    def __init__(self, cluster: Cluster, servers: Servers, now: float, seconds: float) -> None:
        self._cluster = cluster
        self._servers = servers
        self._lock = Lock()
        """Guards the cluster, the servers and the retentions."""
        self._retentions: dict[str, float | None] = {}
        self.end = now - now % sources.FINEST_STEP_SECONDS
        self.start = self.end - seconds

    def result(self, body: Body, *, with_differences: bool) -> Result:
        """Judge one AgentDeployment.

        Args:
            body: The object.
            with_differences: Whether to read the latency and the errors even if the verdict does not need them.

        Raises:
            CliError: Its spec is invalid, or a request failed.
        """
        metadata = body["metadata"]
        status = body.get("status") or {}
        spec = spec_of(body)
        policy = resolve(spec, mapping.from_status(status)).policy
        created_at = unix(metadata["creationTimestamp"]) or 0.0
        of = Identity(metadata["namespace"], metadata["name"], metadata["uid"], created_at)
        present = Present(policy.replicas.mode, status)
        with self._lock:
            server = self._servers.of(spec)
        with History(server) as history:
            has_switched = present.mode is Mode.AUTO and not present.unfinished_switch
            change = self._change(history, of) if has_switched else None
            record, omissions = self._record(history, of, policy, is_wanted=change is None)
            # A record of release 0.8.0 does not say when an objective was missed.
            differences = largest_differences(record) if with_differences or record.is_anonymous else []
            judged = self._judged(history, body, differences)
            missed = [stretch for each in judged if each.has_miss for stretch in each.difference.stretches]
            lacking = missing(present, record, omissions, missed if record.is_anonymous else ())
        return Result(
            namespace=of.namespace,
            name=of.name,
            record=record,
            objectives=policy.objectives,
            differences=judged,
            missing=tuple(lacking),
            forecast=forecast(record, policy.replicas),
            change=change,
            missed_objective=present.missed_objective,
            server_warnings=tuple(history.remarks),
        )

    def _record(self, history: History, of: Identity, policy: Policy, *, is_wanted: bool) -> tuple[Record, Omissions]:
        # The last scrape before the period tells how it began.
        when = steps_until(self.end, self.end - self.start + MAX_PAUSE_SECONDS, sources.MAX_DRY_RUN_STEPS)
        own = sources.read_dry_run(history, of, when) if is_wanted else Own([], spans_clusters=False)
        misfit_at = last_misfit(own.readings, policy.replicas)
        fitting = [each for each in own.readings if misfit_at is None or each.at > misfit_at]
        omissions = Omissions(own.spans_clusters, misfit_at is not None, partial(self._retention, history))
        return record_of(fitting, self.start, self.end, when.step_seconds), omissions

    def _retention(self, history: History) -> float | None:
        name = history.server.name
        with self._lock:
            if name not in self._retentions:
                self._retentions[name] = sources.read_retention(history, self.start, self.end)
            return self._retentions[name]

    def _change(self, history: History, of: Identity) -> Change | None:
        """Compare the period, as far as it follows the switch, with one of the same length that ends at the switch."""
        switched_at = sources.read_switch(history, of, self.end)
        if switched_at is None:
            return None
        after = _totals(history, of, max(switched_at, self.start), self.end)
        before = _totals(history, of, switched_at - (self.end - self.start), switched_at)
        return Change(switched_at, before, after) if after else None

    def _judged(self, history: History, body: Body, differences: Sequence[Difference]) -> tuple[JudgedDifference, ...]:
        if not differences:
            return ()
        with self._lock:
            found = service(self._cluster, body)
        with Archive(history.server, signal_request(found), [each.end for each in differences]) as archive:
            judged = tuple(sources.read_clients(archive, found.policy.objectives, each) for each in differences)
        history.remarks |= archive.remarks
        return judged


def _totals(history: History, of: Identity, start: float, end: float) -> Totals | None:
    when = steps_until(end, end - start, sources.MAX_TOTALS_STEPS)
    return totals(sources.read_means(history, of, when).readings, start, end, when.step_seconds)
