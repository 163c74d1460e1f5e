"""Prebuilt programs are verified before use, and come through the user's mirror, proxy and CA bundle."""

from __future__ import annotations

import hashlib
import platform
import ssl
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread
from urllib.parse import urlsplit

import pytest

from harness import assets, environments, prebuilt, tools
from harness.process import free_port


class Mirror(SimpleHTTPRequestHandler):
    """Serves a directory. It also accepts the absolute URLs that a client sends to a proxy."""

    def translate_path(self, path: str) -> str:
        return super().translate_path(urlsplit(path).path)

    def log_message(self, *_: object) -> None:
        """Log nothing."""


@contextmanager
def mirror(directory: Path, tls: ssl.SSLContext | None = None) -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), partial(Mirror, directory=str(directory))) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> prebuilt.Package:
    """A package with one program, in a channel under `tmp_path`."""
    environments.ensure("py-rattler", prebuilt.RATTLER)  # while the user's network settings still apply
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy", *prebuilt.CA_BUNDLES):
        monkeypatch.delenv(name.lower(), raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    program = tmp_path / "source"
    program.write_text("#!/bin/sh\necho hello\n")
    program.chmod(0o755)
    archive = tmp_path / "conda-forge/linux-64/greeter-1.0-0.tar.bz2"
    archive.parent.mkdir(parents=True)
    with tarfile.open(archive, "w:bz2") as tar:
        tar.add(program, "bin/greeter")
    sha256 = hashlib.sha256(archive.read_bytes()).hexdigest()
    return prebuilt.Package("conda-forge", "linux-64", "greeter", "1.0", "0", "tar.bz2", sha256, {"hi": "bin/greeter"})


def installs(package: prebuilt.Package, directory: Path) -> bool:
    prebuilt.install(package, directory)
    return subprocess.check_output([directory / "hi"], text=True) == "hello\n"


def test_only_the_pinned_file_is_installed(
    package: prebuilt.Package, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    target = tmp_path / "cache/greeter"
    with mirror(tmp_path) as url:
        monkeypatch.setenv("CONDA_CHANNEL_ALIAS", url)
        with pytest.raises(RuntimeError, match=f"hash {package.sha256}, but the pinned hash is 0"):
            prebuilt.install(replace(package, sha256="0" * 64), target)
        with pytest.raises(RuntimeError, match=r"(?s)greeter 2\.0 from conda-forge.*404.*AGENTSCALER_PREBUILT=no"):
            prebuilt.install(replace(package, version="2.0"), target)
        assert list(target.parent.iterdir()) == []
        assert installs(package, target)


def test_the_download_uses_the_proxy(
    package: prebuilt.Package, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", f"http://127.0.0.1:{free_port()}")  # nothing listens there
    with mirror(tmp_path) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy)
        assert installs(package, tmp_path / "greeter")


def test_a_private_ca_is_trusted_only_if_configured(
    package: prebuilt.Package, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certificate, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=mirror"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    argv = [*request.split(), *extensions.split(), "-out", str(certificate), "-keyout", str(key)]
    subprocess.run(argv, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with mirror(tmp_path, tls) as url:
        monkeypatch.setenv("CONDA_CHANNEL_ALIAS", url)
        with pytest.raises(RuntimeError, match=f"(?s){url}/conda-forge/linux-64/.*SSL_CERT_FILE"):
            prebuilt.install(package, tmp_path / "greeter")
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(certificate))
        assert installs(package, tmp_path / "greeter")


@pytest.fixture
def x86(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(prebuilt.SWITCH, raising=False)
    monkeypatch.setattr(assets, "provided", dict)
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")


@pytest.mark.usefixtures("x86")
def test_the_demo_and_the_tests_compile_nothing_on_x86() -> None:
    assert set(map(tools.quickest, tools.ESSENTIAL)) <= prebuilt.available().keys()


@pytest.mark.usefixtures("x86")
def test_compiled_programs_can_be_excluded_where_prebuilt_ones_exist(monkeypatch: pytest.MonkeyPatch) -> None:
    assert tools.preferred("etcd") == "etcd"
    monkeypatch.setenv(prebuilt.SWITCH, "only")
    assert tools.preferred("etcd") == "etcd-old"
    with pytest.raises(RuntimeError, match="kwok must be compiled"):
        tools.ensure("kubectl", "kwok")
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    assert (prebuilt.is_required(), tools.preferred("etcd")) == (False, "etcd")


@pytest.mark.usefixtures("x86")
def test_other_platforms_compile_every_program(monkeypatch: pytest.MonkeyPatch) -> None:
    assert prebuilt.available().keys() - tools.FAMILY_OF.keys() == set(tools.OLDER.values())
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    assert prebuilt.available() == {}
    assert [tools.quickest(name) for name in tools.OLDER] == list(tools.OLDER)


@pytest.mark.usefixtures("x86")
def test_prebuilt_programs_can_be_turned_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(prebuilt.SWITCH, "no")
    assert prebuilt.available() == {}
    monkeypatch.setenv(prebuilt.SWITCH, "0")
    with pytest.raises(RuntimeError, match="Use yes, no or only"):
        prebuilt.available()
