"""Sharing the equal parts of JSON documents."""

from __future__ import annotations

import json
from copy import deepcopy

from hypothesis import given
from hypothesis import strategies as st

from agentscaler.kube.watch.shared_json import SharedJson

SCALARS = st.sampled_from([None, True, False, 0, 1, 0.0, -0.0, 1.0, 300, 300.0, "", "a", "1"])
DOCUMENTS = st.recursive(
    SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("ab"), inner), max_leaves=8
)


@given(st.lists(DOCUMENTS, max_size=6))
def test_documents_keep_their_content_types_and_order(documents: list[object]) -> None:
    pool = SharedJson()
    for text in map(json.dumps, documents):
        assert json.dumps(pool.parts(json.loads(text))) == text
        assert json.dumps(pool.strings(json.loads(text))) == text


def test_equal_parts_are_one_object() -> None:
    pool = SharedJson()
    first, second = (pool.parts(json.loads(f'{{"same": {{"max": [1000, 0.5]}}, "own": {n}}}')) for n in range(2))
    assert first["same"] is second["same"]


def test_copy_of_a_document_with_shared_strings_can_be_edited() -> None:
    containers = deepcopy(SharedJson().strings([{"env": []}, {"env": []}]))
    containers[0]["env"].append("x")
    assert containers[1] == {"env": []}


def test_deep_nesting_does_not_exhaust_the_stack() -> None:
    document: list[object] = []
    for _ in range(10_000):
        document = [document]
    assert len(SharedJson().parts(document)) == 1
