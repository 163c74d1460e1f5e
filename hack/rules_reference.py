"""Generate docs/reference/replica-rules.md: every rule that decides the replica count, in order.

The needs and the guards are those of `NEEDS` and `GUARDS`. A guard is described by the first line of its docstring, and
its constraints are the causes that its source names. `generate` fails if a rule is missing from the page, or lacks one
of its texts.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.guards import priority
from agentscaler.core.constraints.remedies import REMEDIES
from agentscaler.core.sizing import idle_workers, other_needs, replicas, stabilization, stalled_rollout
from agentscaler.core.sizing.rules import Rule
from hack import markdown
from hack.docstrings import assignments

_DIRECT_DECISIONS: Final = (Rule.STOP, Rule.EDITED_COUNT, Rule.SCALE_TO_ZERO, Rule.UNKNOWN_LOAD, Rule.LEAK_REPLACEMENT)
_SIZING_CONSTRAINTS: Final[Mapping[str, Callable[..., object]]] = {
    "Idle workers": idle_workers.idle_worker_constraints,
    "Cautious capacity": replicas.capacity_minimums,
    "Stabilization": stabilization.constraints_for_load,
    "Skipped scale-out": replicas.skipped_scale_out,
    "Unavailable replicas": stalled_rollout.make_up_for_unavailable,
}
_OVERRIDES: Final = (Rule.MODE, Rule.PAUSED, Rule.OTHER_WRITER, Rule.FORCED_WAKE)
_OUTSIDE_WRITES: Final = (Rule.BLOCKED_SLEEPER, Rule.ABANDONED_SLEEPER, Rule.LAST_VERSION)
_REPORTED_ONLY: Final = (Cause.NAMED_SIZE, Cause.FIXED_MEMORY)

_INTRODUCTION: Final = """\
This page lists every rule that decides how many replicas a service has. A *run* is one request to the agent, and
*workers* are the number of runs that a pod admits at a time.

1. The highest [need](#needs) proposes a count, unless a [direct decision](#direct-decisions) takes its place.
2. *Constraints* raise or lower that count: first the [constraints from sizing](#constraints-from-sizing), and then
   those of the [guards](#guards). If two constraints conflict, the one in the later section wins.
3. The [overrides](#overrides) decide whether the operator applies the result.
4. A sleeping service can also get a pod [without a decision](#writes-without-a-decision).

For example, the load needs 3 replicas, `recent-work` keeps 8, and `maximum` allows 6. The service gets 6. Some
constraints bound the workers or the cache instead. They are listed too, because pods with fewer workers need more
replicas. [How scaling works](../concepts/scaling.md) explains the main rules with examples."""
_EXAMPLE: Final = """\
`agentscaler explain NAME` begins with the rules that apply now:

```text
Why 6 replicas
  40 running and 0 queued runs (48 with forecast and headroom) need 12 replicas with 4 workers each.
  Replicas held at 6 by maximum: the maximum is 6.
  To change that: Raise spec.tuning.replicas.max.
```

The first line is the need, and the next names the constraint that determines the count.
[Why does my service have N pods?](../how-to/explain.md) annotates the whole output."""
_SPEC_FIELD: Final = re.compile(r"spec\.[\w.{}]*\w")
_PLACEHOLDER: Final = re.compile(r"\{(\w+)[^}]*\}")


def generate() -> str:
    """Return the text of the page.

    Raises:
        ValueError: A rule or a cause is not on the page, or one of its texts is missing.
    """
    blocks = (
        _INTRODUCTION,
        "## See which rules apply",
        _EXAMPLE,
        "## Needs",
        "Each need is a number of replicas. The highest one wins.",
        _rule_table((*replicas.LOAD_RULES, *(need.rule for need in other_needs.NEEDS))),
        "## Direct decisions",
        _rule_table(_DIRECT_DECISIONS),
        "## Constraints from sizing",
        "These constraints make the count more cautious than the need, or make it follow the need more slowly.",
        *_constraint_sections(_SIZING_CONSTRAINTS),
        "## Guards",
        "A guard bounds a setting whatever the load needs. The last guard has the highest priority.",
        *_constraint_sections({guard.__name__.replace("_", " ").capitalize(): guard for guard in priority.GUARDS}),
        "## Overrides",
        _rule_table(_OVERRIDES),
        "## Writes without a decision",
        "These rules keep a [sleeping service](../how-to/sleep.md) reachable.",
        _rule_table(_OUTSIDE_WRITES),
        "## Other messages",
        "The condition `ScalingLimited` also reports these causes, which bound no setting themselves.",
        _cause_table(_REPORTED_ONLY),
    )
    page = markdown.page("Rules for the replica count", "core/sizing and core/constraints", blocks)
    if missing := [str(each) for each in (*Rule, *Cause) if f"\n| `{each.label}` |" not in page]:
        raise ValueError(f"No stage in hack/rules_reference.py lists {', '.join(missing)}.")
    return page


def _rule_table(rules: Iterable[Rule]) -> str:
    purposes = {each.names[0]: each.docstring for each in assignments(Rule)}
    rows = []
    for rule in rules:
        if not purposes[rule.name]:
            raise ValueError(f"{rule} has no docstring. Add one that says what the rule is for.")
        rows.append((f"`{rule.label}`", _text(purposes[rule.name]), _links(rule.reasons), _text(rule.remedy)))
    return markdown.table(("Rule", "Purpose", "Reason", "What to do"), rows)


def _constraint_sections(functions: Mapping[str, Callable[..., object]]) -> Iterator[str]:
    """Yield the heading, the purpose and the constraints of each function."""
    for title, function in functions.items():
        purpose = (inspect.getdoc(function) or "").partition("\n")[0]
        causes = dict.fromkeys(_named_causes(function))
        if not purpose or not causes:
            raise ValueError(
                f"{function.__name__} needs a docstring that says what it is for, and has to name a Cause."
            )
        yield f"### {title}"
        yield markdown.wrap(_text(purpose))
        yield _cause_table(causes)


def _named_causes(function: Callable[..., object]) -> Iterator[Cause]:
    """Yield the causes in the source of a function, and of the private functions of its module that it calls."""
    module = inspect.getmodule(function)
    body = inspect.getsource(function).partition("\n")[2]
    for cause_name, helper_name in re.findall(r"\bCause\.([A-Z_]+)|(?<![\w.])(_\w+)\(", body):
        if cause_name:
            yield Cause[cause_name]
        elif inspect.isfunction(helper := getattr(module, helper_name, None)):
            yield from _named_causes(helper)


def _cause_table(causes: Iterable[Cause]) -> str:
    rows = []
    for cause in causes:
        if cause not in REMEDIES:
            raise ValueError(f"{cause} has no remedy. Add one to core/constraints/remedies.py.")
        rows.append((f"`{cause.label}`", _text(cause.clause), _links([cause.reason]), _text(REMEDIES[cause])))
    return markdown.table(("Constraint", "Message", "Reason", "What to do"), rows)


def _links(reasons: Iterable[Reason]) -> str:
    return ", ".join(f"[{reason}](conditions.md#{reason.lower()})" for reason in reasons) or "None"


def _text(template: str) -> str:
    """Convert a text to Markdown in which the fields of the spec and the placeholders are code."""
    with_fields = _SPEC_FIELD.sub(r"`\g<0>`", template).replace("{setting}", "<setting>")
    return _PLACEHOLDER.sub(r"`<\1>`", markdown.escape(with_fields))
