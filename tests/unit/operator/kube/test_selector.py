"""Label selectors in text form."""

from __future__ import annotations

import pytest

from agentscaler.kube.watch.selector import Selector

LABELS = {"app.kubernetes.io/name": "agent", "tier": "web", "empty": ""}


@pytest.mark.parametrize(
    ("text", "matches"),
    [
        ("", True),
        ("app.kubernetes.io/name=agent", True),
        ("app.kubernetes.io/name==agent, tier = web", True),
        ("tier=web,other=x", False),
        ("tier!=web", False),
        ("other!=web", True),
        ("tier in (db, web),!other", True),
        ("tier notin (db,web)", False),
        ("other notin (db),tier", True),
        ("!tier", False),
        ("other", False),
        ("empty=", True),
        ("tier=", False),
    ],
)
def test_matching(text: str, matches: bool) -> None:
    assert Selector.parse(text).matches(LABELS) == matches


def test_required_labels() -> None:
    assert Selector.parse("a=1,b in (2),c in (3,4),d!=5,e").required == [("a", "1"), ("b", "2")]


@pytest.mark.parametrize("text", ["a b", "a in x", "!a=b", ",", "a>1"])
def test_invalid_text_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="not a label selector"):
        Selector.parse(text)
