"""Missing prerequisites are reported before anything is built, and installed tools are reused."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from harness import assets, tools
from tests.support import ROOT

pytestmark = pytest.mark.slow


def machine(*arguments: str, **programs: str) -> tuple[int, str]:
    """Return the check's result on a machine that has only these programs, each a one-line shell script."""
    directory = Path(os.environ["BARE"])
    for name, line in {"uname": "echo Linux", **programs}.items():
        program(directory / name, line)
    argv = ["/bin/sh", str(ROOT / "harness/machine.sh"), *arguments]
    done = subprocess.run(argv, env={"PATH": str(directory)}, capture_output=True, text=True, check=False)
    return done.returncode, done.stderr


def program(path: Path, line: str = "echo v1.33.2") -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(0o755)
    return path


@pytest.fixture(autouse=True)
def _bare(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BARE", str(tmp_path / "bin"))
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)


def test_missing_python_names_the_package() -> None:
    assert machine("python3", "setup")[1].endswith("make PYTHON=python3.13. To install it: install python3.13\n")
    code, output = machine("python3", "setup", python3="[ $# = 2 ] && echo 3.10; exit 1", **{"apt-get": ""})
    assert code == 1
    assert "3.11 to 3.15 is required, but python3 is 3.10" in output
    assert "apt-get install python3 python3-venv" in output


def test_python_without_venv_names_the_debian_package() -> None:
    python3 = 'case "$2" in *ensurepip*) exit 1;; *print*) echo 3.12;; esac'
    code, output = machine("python3", "setup", python3=python3, **{"apt-get": ""})
    assert (code, output) == (
        1,
        "Python's venv package (with ensurepip) is required. To install it: apt-get install python3.12-venv\n",
    )


def test_the_demo_needs_linux_and_the_tests_need_openssl() -> None:
    assert machine("python3", "run") == (0, "")
    assert machine("python3", "test", dnf="")[1].endswith("dnf install openssl\n")
    assert machine("python3", "test", openssl="") == (0, "")
    code, output = machine("python3", "run", uname="echo Darwin")
    assert code == 1
    assert "require Linux" in output


def test_envtest_binaries_are_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = tmp_path / "k8s"
    mine = {name: program(directory / name) for name in ("kube-apiserver", "etcd", "kubectl")}
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(directory))
    assert tools.ensure(*mine) == mine
    assert tools.version("etcd", mine["etcd"]) == "v1.33.2"
    one = program(tmp_path / "one", "echo etcd Version: 3.5.0")
    monkeypatch.setenv("TEST_ASSET_ETCD", str(one))
    assert tools.ensure("etcd") == {"etcd": one}, "the tool's own variable takes precedence"
    assert tools.version("etcd", one) == "3.5.0"


def test_incomplete_tool_directory_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program(tmp_path / "etcd")
    (tmp_path / "kubectl").touch()
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(tmp_path))
    with pytest.raises(RuntimeError, match=r"does not contain kube-apiserver, kubectl\. .*setup-envtest"):
        tools.ensure("etcd")
    monkeypatch.delenv("KUBEBUILDER_ASSETS")
    monkeypatch.setenv("TEST_ASSET_KUBE_APISERVER", str(tmp_path / "nowhere"))
    with pytest.raises(RuntimeError, match=r"TEST_ASSET_KUBE_APISERVER=.*nowhere is not an executable"):
        tools.ensure("etcd")


def test_binary_for_another_platform_is_reported(tmp_path: Path) -> None:
    other = tmp_path / "etcd"
    other.write_bytes(b"\xcf\xfa\xed\xfe")
    other.chmod(0o755)
    with pytest.raises(RuntimeError, match="etcd cannot run on this machine"):
        assets.version(other)


def test_unwritable_cache_error_says_how_to_move_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setenv("AGENTSCALER_PREBUILT", "no")
    monkeypatch.setenv("AGENTSCALER_CACHE", str(tmp_path / "file"))
    with pytest.raises(RuntimeError, match="AGENTSCALER_CACHE"):
        tools.ensure("etcd")
