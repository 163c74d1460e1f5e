"""A LIST response is decoded one item at a time, wherever its chunks end."""

from __future__ import annotations

import json
import tracemalloc

import pytest

from agentscaler.kube.client.list_decoder import MalformedListError, decode_list

ITEMS = [{"name": 'a"],\u00e4\U0001f600', "items": [1, {}]}, {"name": "dropped"}, {"name": "", "n": 12345}]
LIST = {"kind": "List", "items": ITEMS, "metadata": {"continue": "x"}}


def cut(text: bytes, size: int) -> list[bytes]:
    return [text[at : at + size] for at in range(0, len(text), size)]


@pytest.mark.parametrize("indent", [None, 1])
def test_result_does_not_depend_on_the_chunks(indent: int | None) -> None:
    text = json.dumps(LIST, indent=indent, ensure_ascii=False).encode() + b"\n"
    for size in range(1, len(text) + 1):
        found = decode_list(cut(text, size), lambda item: None if item["name"] == "dropped" else item)
        assert found == LIST | {"items": [ITEMS[0], ITEMS[2]]}


@pytest.mark.parametrize("body", [{}, {"items": None}, {"items": []}])
def test_list_may_be_empty(body: dict[str, object]) -> None:
    assert decode_list([json.dumps(body).encode()], dict) == body


def test_incomplete_or_invalid_text_is_rejected() -> None:
    text = json.dumps(LIST).encode()
    for bad in (*(text[:end] for end in range(len(text))), text + b"{}", b"[]", b'{"items":[{},]}', b"<html>"):
        with pytest.raises(MalformedListError):
            decode_list(cut(bad, 7), dict)


def test_memory_does_not_grow_with_the_number_of_items() -> None:
    def peak_bytes(items: int) -> int:
        chunks = cut(json.dumps({"items": [{"args": [{}] * 3000}] * items}).encode(), 4096)
        tracemalloc.start()
        try:
            assert decode_list(chunks, lambda item: len(item["args"])) == {"items": [3000] * items}
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(30) < 2 * peak_bytes(2)
