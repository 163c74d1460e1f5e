"""Generate docs/reference/conditions.md from the condition types and the reasons."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from agentscaler.api.conditions import WARNING_STATUS, ConditionType, Reason
from agentscaler.controller.report.events import QUIET_SECONDS
from hack import markdown
from hack.docstrings import assignments

_INTRODUCTION: Final = """\
`kubectl describe agd NAME` shows an AgentDeployment's conditions and events. Their [reasons](#reasons) stay the same
between versions, but the wording of messages may change. To start from a symptom, see
[Troubleshooting](../troubleshooting.md)."""
_REASONS: Final = """\
Each entry says where the reason appears, what it means and what to do, if anything. Decisions appear in
`status.lastDecision`, `status.records`, `agentscaler explain` and `agentscaler history`.
[Rules for the replica count](replica-rules.md) lists the rules and constraints behind them."""


def generate() -> str:
    """Return the text of the page."""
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
            "`MemoryLeak`, `ClientAddressesHidden` and `GateThrottled` disappear without an event."
        ),
        "## Reasons",
        _REASONS,
        *_reasons(),
    )
    return markdown.page("Conditions, reasons and events", "api/conditions.py", blocks)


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
    yield "Warning", "`BackUp`", _link(Reason.FLOOR_NOT_SAVED), "The operator cannot write its copy of the floor."
    yield "Warning", "`Release`", _link(Reason.GATE_UNMANAGED), "A gate outlasts its AgentDeployment."
    for status in dict.fromkeys(WARNING_STATUS.values()):
        *kinds, last = (_link(kind) for kind, bad in WARNING_STATUS.items() if bad == status)
        subject = " or ".join(filter(None, (", ".join(kinds), last)))
        yield "Warning", "The condition type", "That of the condition", f"{subject} becomes {status}."
    yield "Normal", "The condition type", "That of the condition", "One of these conditions recovers."


def _link(name: str) -> str:
    return f"[{name}](#{name.lower()})"
