"""The parts of the kind harness that need no cluster."""

import re
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from harness.families import pinned_version
from harness.kind import host, images, operator
from harness.kind.bare_host import base_images, bounded_runc
from harness.kind.bare_host.local_images import LocalImages
from harness.kind.engine import Engine, Registry
from harness.kind.official_images import CONFIG_RELOADER, PROMETHEUS, PROMETHEUS_OPERATOR

WITHIN = {"CAP_CHOWN", "CAP_KILL"}


def test_container_requests_no_capability_that_the_host_lacks() -> None:
    process = {
        "capabilities": {"bounding": ["CAP_CHOWN", "CAP_SYS_RESOURCE"], "effective": ["CAP_KILL", "CAP_BPF"]},
        "oomScoreAdj": -999,
    }
    bounded_runc.bound(process, WITHIN)
    assert process == {
        "capabilities": {"bounding": ["CAP_CHOWN"], "effective": ["CAP_KILL"]},
        "oomScoreAdj": 0,
    }


def test_host_with_all_capabilities_keeps_the_requested_oom_score() -> None:
    process = {"oomScoreAdj": -999}
    bounded_runc.bound(process, {"CAP_SYS_RESOURCE"})
    assert process == {"oomScoreAdj": -999}


def test_bounding_set_uses_the_kernel_capability_names() -> None:
    assert bounded_runc.allowed() <= {f"CAP_{name}" for name in bounded_runc.CAPABILITIES}
    assert bounded_runc.CAPABILITIES[24] == "SYS_RESOURCE"


@pytest.mark.parametrize("arguments", [["create", "--bundle", "/b", "id"], ["create", "--bundle=/b", "id"]])
def test_an_option_of_runc_is_found_in_both_forms(arguments: list[str]) -> None:
    assert bounded_runc.option(arguments, "--bundle", "-b") == "/b"
    assert bounded_runc.option(arguments, "--process", "-p") is None


def test_pip_in_a_build_uses_the_index_of_this_host(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_CERT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".pip").mkdir()
    (tmp_path / ".pip" / "pip.conf").write_text("[global]\nindex-url = https://index.example/simple\ncert = /x.pem\n")
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", "https://more.example/simple")

    lines = base_images.pip_configuration().splitlines()
    assert lines[0] == "[global]"
    assert "index-url = https://index.example/simple" in lines
    assert "extra-index-url = https://more.example/simple" in lines
    assert f"cert = {base_images.BUNDLE}" in lines


@pytest.mark.parametrize(
    ("dockerfile", "made"),
    [
        ("Dockerfile", ["make_python"]),
        ("e2e/agents/reference/Dockerfile", ["make_python"]),
        ("e2e/agents/openai-node/Dockerfile", ["make_nodejs"]),
        ("e2e/agents/csharp/Dockerfile", ["make_debian"]),
        ("e2e/agents/openai-go/Dockerfile", []),
    ],
)
def test_base_images_are_built_without_a_registry(
    monkeypatch: pytest.MonkeyPatch, dockerfile: str, made: list[str]
) -> None:
    found: list[str] = []
    for name in ("make_debian", "make_python", "make_nodejs"):
        monkeypatch.setattr(base_images, name, lambda _, name=name: found.append(name))
    base_images.make_for(Engine(), (images.ROOT / dockerfile).read_text())
    assert found == made


def test_a_host_with_docker_and_a_registry_uses_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("AGENTSCALER_ENGINE", raising=False)
    monkeypatch.setenv("AGENTSCALER_REGISTRY", "yes")
    monkeypatch.setattr(Engine, "problem", lambda _: None)
    with host.docker_engine() as engine:
        assert engine.environment == {}
        assert type(host.registry(engine)) is Registry


def test_required_host_engine_is_not_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AGENTSCALER_ENGINE", "host")
    monkeypatch.setattr(Engine, "problem", lambda _: "It has stopped.")
    with pytest.raises(RuntimeError, match=r"no Docker engine is reachable\. It has stopped"), host.docker_engine():
        pass


@pytest.mark.parametrize(
    ("error", "names_the_group"),
    [("dial unix /run/docker.sock: connect: permission denied", True), ("Is the docker daemon running?", False)],
)
def test_a_user_without_an_engine_reads_the_error_of_docker(monkeypatch, error, names_the_group):
    monkeypatch.delenv("AGENTSCALER_ENGINE", raising=False)
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr("shutil.which", lambda name: f"/usr/bin/{name}")
    monkeypatch.setattr(Engine, "docker", lambda *_, **__: CompletedProcess([], 1, "", error))
    with pytest.raises(RuntimeError, match=re.escape(error)) as raised, host.docker_engine():
        pass
    assert ("the group `docker`" in str(raised.value)) is names_the_group


class PullingEngine(Engine):
    """An engine that records its pulls, and remembers the images that it builds."""

    def __init__(self, pull_error=None):
        super().__init__()
        self.pull_error = pull_error
        self.pulled = []
        self.dockerfiles = {}

    def has_image(self, name):
        return name in self.dockerfiles

    def docker(self, command, *arguments, **options):
        if command == "build":
            self.dockerfiles[arguments[arguments.index("--tag") + 1]] = options["input"]
            return
        assert command == "pull"
        self.pulled.append(arguments[-1])
        if self.pull_error:
            raise RuntimeError(self.pull_error)


@pytest.fixture
def compiled(monkeypatch):
    """Replace the compilation, and return the programs for which it was requested."""
    programs = []
    monkeypatch.setattr(images, "of_program", lambda _engine, program, _path: programs.append(program) or "compiled")
    return programs


def test_an_official_image_is_pulled_once_by_its_digest(compiled):
    engine = PullingEngine()
    first, second = (images.official_or_compiled(engine, Registry(), PROMETHEUS) for _ in range(2))
    assert first == second
    assert engine.pulled == [f"{PROMETHEUS.repository}:{PROMETHEUS.tag}@{PROMETHEUS.digest}"]
    assert engine.dockerfiles == {first: f"FROM {engine.pulled[0]}\n"}
    assert compiled == []


def test_a_program_is_compiled_if_its_image_cannot_be_pulled(compiled, monkeypatch):
    said = []
    monkeypatch.setattr(images, "say", said.append)
    assert images.official_or_compiled(PullingEngine("manifest unknown"), Registry(), PROMETHEUS) == "compiled"
    assert compiled == [PROMETHEUS.program]
    assert "manifest unknown" in said[0]


def test_nothing_is_pulled_without_a_registry(compiled, monkeypatch):
    monkeypatch.setattr(base_images, "make_debian", lambda _: None)
    engine = PullingEngine()
    assert images.official_or_compiled(engine, LocalImages(engine), PROMETHEUS) == "compiled"
    assert (engine.pulled, compiled) == ([], [PROMETHEUS.program])


def test_official_images_have_the_versions_that_are_compiled():
    for image in (PROMETHEUS_OPERATOR, CONFIG_RELOADER):
        assert image.tag == pinned_version(image.program)
    major, minor, patch = PROMETHEUS.tag.removeprefix("v").split(".")
    assert pinned_version(PROMETHEUS.program) == f"v0.{major}{minor:0>2}.{patch}"  # the scheme of its Go module


def test_values_are_merged_as_helm_does() -> None:
    low = {"image": {"tag": "a", "pullPolicy": "Never"}, "namespaces": ["x"]}
    assert operator.merged(low, {"image": {"tag": "b"}, "namespaces": []}) == {
        "image": {"tag": "b", "pullPolicy": "Never"},
        "namespaces": [],
    }
