"""The parts of the kind harness that need no cluster."""

from pathlib import Path

import pytest

from harness.kind import host, images, operator
from harness.kind.bare_host import base_images, bounded_runc
from harness.kind.engine import Engine, Registry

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
    monkeypatch.setattr(Engine, "is_reachable", lambda _: True)
    with host.docker_engine() as engine:
        assert engine.environment == {}
        assert type(host.registry(engine)) is Registry


def test_required_host_engine_is_not_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AGENTSCALER_ENGINE", "host")
    monkeypatch.setattr(Engine, "is_reachable", lambda _: False)
    with pytest.raises(RuntimeError, match="no Docker engine is reachable"), host.docker_engine():
        pass


def test_values_are_merged_as_helm_does() -> None:
    low = {"image": {"tag": "a", "pullPolicy": "Never"}, "namespaces": ["x"]}
    assert operator.merged(low, {"image": {"tag": "b"}, "namespaces": []}) == {
        "image": {"tag": "b", "pullPolicy": "Never"},
        "namespaces": [],
    }
