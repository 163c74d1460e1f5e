"""The images run under the strictest settings: no root, no capabilities and a read-only file system."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest
import yaml

from agentscaler.api import crd
from harness.kind.images import AGENT, BASE, OPERATOR, VERSION
from harness.kind.stages import say

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

pytestmark = pytest.mark.meanwhile

BUDGET_MEGABYTES = 190
IMAGES = (f"{OPERATOR}:{VERSION}", AGENT)
FOREIGN_USER = "1000740000"  # OpenShift assigns each namespace UIDs that no image knows
STRICT = ("--rm", "--network=none", "--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges")
INSPECT_SCRIPT = """
import glob, importlib.util, json, os, sys
print(json.dumps({
    "uid": os.getuid(),
    "prefix": sys.prefix,
    "pip": any(map(importlib.util.find_spec, ("pip", "ensurepip"))),
    "pips": [path for place in os.environ["PATH"].split(":") for path in glob.glob(place + "/pip*")],
    "writable": [place for place in ("/", "/tmp", "/opt", sys.prefix) if os.access(place, os.W_OK)],
}))
"""
BYTECODE_SCRIPT = """
import asyncio, ssl, json
print(*(open(each.__spec__.cached, "rb").read()[4] for each in (asyncio, ssl, json)))
"""


def run(cluster: KindCluster, image: str, *arguments: str, program: str = "", user: str = "") -> str:
    options = [*([f"--entrypoint={program}"] if program else []), *([f"--user={user}"] if user else [])]
    return cluster.engine.docker("run", *STRICT, *options, image, *arguments).stdout


def megabytes_beyond_the_base(cluster: KindCluster, image: str) -> float:
    if not cluster.engine.has_image(BASE):  # BuildKit does not store the base image in the engine
        cluster.engine.docker("pull", "--quiet", BASE)
    sizes = cluster.engine.docker("image", "inspect", "--format", "{{.Size}}", BASE, image).stdout.split()
    return (int(sizes[1]) - int(sizes[0])) / 1e6


def test_the_images_are_small(cluster: KindCluster) -> None:
    sizes = {image: megabytes_beyond_the_base(cluster, image) for image in IMAGES}
    say(", ".join(f"{image}: {size:.1f} MB beyond {BASE}" for image, size in sizes.items()))
    assert min(sizes.values()) > 0
    assert max(sizes.values()) <= BUDGET_MEGABYTES


@pytest.mark.parametrize("image", IMAGES)
def test_image_has_no_pip_and_runs_as_non_root_on_a_read_only_file_system(cluster: KindCluster, image: str) -> None:
    found = json.loads(run(cluster, image, "-c", INSPECT_SCRIPT, program="python"))
    assert found == {"uid": 65532, "prefix": found["prefix"], "pip": False, "pips": [], "writable": []}
    assert found["prefix"].startswith("/opt/")
    assert int(cluster.engine.docker("image", "inspect", "--format", "{{.Config.User}}", image).stdout.split(":")[0])


def test_operator_image_runs_the_cli_of_this_version(cluster: KindCluster) -> None:
    image = IMAGES[0]
    assert run(cluster, image, "--version", user=FOREIGN_USER) == f"agentscaler {VERSION}\n"
    assert yaml.safe_load(run(cluster, image, "crds")) == crd.render()
    labels = json.loads(cluster.engine.docker("image", "inspect", "--format", "{{json .Config.Labels}}", image).stdout)
    assert labels["org.opencontainers.image.version"] == VERSION


def test_operator_image_compiles_the_standard_library_itself(cluster: KindCluster) -> None:
    """The flag 1 means unchecked-hash. Bytecode that a substitute base image brings along has the flag 0."""
    assert run(cluster, IMAGES[0], "-c", BYTECODE_SCRIPT, program="python").split() == ["1"] * 3


def test_agent_image_can_run_each_of_its_programs(cluster: KindCluster) -> None:
    modules = ("e2e.agents.reference", "e2e.agents.upstream", "harness.load")
    script = " && ".join(f"python -m {module} --help" for module in modules)
    assert run(cluster, AGENT, "-c", script, program="sh", user=FOREIGN_USER).count("usage:") == len(modules)
