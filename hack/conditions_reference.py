"""Generate docs/reference/conditions.md from the condition types, the reasons and the scaling constraints."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.controller.report.events import QUIET_SECONDS
from agentscaler.controller.report.status_writer import WARNING_STATUS
from agentscaler.core.constraints.causes import Cause
from hack import markdown
from hack.docstrings import assignments

_INTRODUCTION: Final = """\
`kubectl describe agd NAME` shows an AgentDeployment's conditions and events. Their [reasons](#reasons) stay the same
between versions, but the wording of messages may change. To start from a symptom, see
[Troubleshooting](../troubleshooting.md)."""
_REASONS: Final = """\
Each entry says where the reason appears, what it means and what to do, if anything. Decisions appear in
`status.lastDecision`, `status.records`, `agentscaler explain` and `agentscaler history`."""
_CONSTRAINTS: Final = """\
These are the label, reason and message of each [constraint](constraints.md)."""


def generate() -> str:
    """Return the text of the page."""
    constraints = (f"`{cause.label}` ({_link(cause.reason)}): {_message(cause.clause)}" for cause in Cause)
    blocks = (
        _INTRODUCTION,
        "## Condition types",
        *_condition_types(),
        "## Events",
        markdown.wrap(
            "Events have the reporting controller `agentscaler.dev/operator`. The operator emits the same event for an "
            f"object at most once in {QUIET_SECONDS / 60:g} minutes."
        ),
        markdown.table(("Type", "Action", "Reason", "Emitted when"), _events()),
        markdown.wrap(
            "`MetricsAvailable` causes events only if the object was Ready, because new pods are not scraped at once. "
            "`MemoryLeak` and `GateThrottled` disappear without an event."
        ),
        "## Reasons",
        _REASONS,
        *_reasons(),
        "## Scaling constraints",
        _CONSTRAINTS,
        markdown.bullets(constraints),
    )
    return markdown.page("Conditions, reasons and events", "api/conditions.py and core/constraints/causes.py", blocks)


def _condition_types() -> Iterator[str]:
    for each in assignments(ConditionType):
        yield f"### {ConditionType[each.names[0]]}"
        yield markdown.paragraphs(each.docstring)


def _reasons() -> Iterator[str]:
    """Yield a section for each reason. A comment above a member starts a group."""
    for each in assignments(Reason):
        if each.comment:
            yield f"### {each.comment[0].upper()}{each.comment[1:].rstrip('.')}"
        yield f"#### {Reason[each.names[0]]}"
        yield markdown.paragraphs(each.docstring)


def _events() -> Iterator[tuple[str, ...]]:
    yield "Normal", "`Tune`", "That of the decision", "A decision changes the replica count or another setting."
    yield "Warning", "`Restore`", _link(Reason.RESTORED), "The operator reverts a change to an object that it manages."
    yield "Warning", "`Release`", _link(Reason.GATE_UNMANAGED), "A gate outlasts its AgentDeployment."
    for status in dict.fromkeys(WARNING_STATUS.values()):
        *kinds, last = (_link(kind) for kind, bad in WARNING_STATUS.items() if bad == status)
        subject = " or ".join(filter(None, (", ".join(kinds), last)))
        yield "Warning", "The condition type", "That of the condition", f"{subject} becomes {status}."
    yield "Normal", "The condition type", "That of the condition", "One of these conditions recovers."


def _link(name: str) -> str:
    return f"[{name}](#{name.lower()})"


def _message(template: str) -> str:
    return re.sub(r"\{(\w+)[^}]*\}", r"`<\1>`", markdown.escape(template))
