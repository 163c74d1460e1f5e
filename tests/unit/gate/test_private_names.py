"""The private names of aiohttp and asyncio that the gate depends on. Any release of either may change them."""

import ast
import importlib
import inspect
import re
from asyncio import selector_events
from collections import defaultdict
from pathlib import Path

import aiohttp
import pytest
from aiohttp import http_writer, web

import agentscaler_gate

GATE = Path(agentscaler_gate.__file__).parent
PRIVATE_NAMES = {
    aiohttp.TCPConnector: "_factory",
    aiohttp.ClientSession: "_retry_connection",
    aiohttp.BytesPayload: "_value",
    http_writer: "_serialize_headers",
    web.StreamResponse: "_prepare_headers _send_headers_immediately",
    web.BaseSite: "_server",
    web.RequestHandler: (
        "_buffer_paused _close _max_msg_queue_size _messages _msg_queue_resume_size _parser _payload_parser "
        "_reading_paused _request_count _request_in_progress _task_handler _upgraded _waiter"
    ),
    aiohttp.StreamReader: "_waiter",
    selector_events: "_SelectorTransport",
}


def is_private(name):
    return name.startswith("_") and not name.startswith("__")


def defined_by(owner):
    """Return the private names that a module or a class and its bases define."""
    source = ""
    for each in getattr(owner, "__mro__", [owner]):
        if inspect.getmodule(each).__name__.startswith(("aiohttp", "asyncio")):
            source += inspect.getsource(each)
    return set(filter(is_private, re.findall(r"(?:self\.|def |class |^\s*)(_\w+)", source, re.MULTILINE)))


def used_in(path):
    """Return the private names that a module uses on other objects, or inherits from aiohttp."""
    name = ".".join(("agentscaler_gate", *path.relative_to(GATE).with_suffix("").parts)).removesuffix(".__init__")
    tree, found = ast.parse(path.read_text()), set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and getattr(node.value, "id", None) not in ("self", "cls"):
            found.add(node.attr)
        elif isinstance(node, ast.ImportFrom):
            found.update(each.name for each in node.names)
    for node in (each for each in tree.body if isinstance(each, ast.ClassDef)):
        bases = getattr(importlib.import_module(name), node.name).__bases__
        inherited = {each for base in bases if base.__module__.startswith("aiohttp") for each in defined_by(base)}
        found |= inherited & {getattr(each, "attr", None) or getattr(each, "name", None) for each in ast.walk(node)}
    return set(filter(is_private, found))


def test_only_the_transport_package_uses_private_names_and_all_are_listed():
    used = defaultdict(set)
    for path in GATE.rglob("*.py"):
        for name in used_in(path):
            used[path.parent.name].add(name)
    assert used == {"transport": {name for names in PRIVATE_NAMES.values() for name in names.split()}}


@pytest.mark.parametrize("owner", PRIVATE_NAMES, ids=lambda owner: owner.__name__)
def test_the_installed_versions_define_each_private_name(owner):
    assert set(PRIVATE_NAMES[owner].split()) <= defined_by(owner)
