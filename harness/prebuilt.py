"""Installs prebuilt programs from conda-forge. It needs neither conda nor root."""

from __future__ import annotations

import os
import platform
import subprocess
import tempfile
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from harness import environments
from harness.families import MODULES, cache_directory

PINS = MODULES / "conda-forge.toml"
RATTLER = MODULES / "py-rattler.lock"
SWITCH = "AGENTSCALER_PREBUILT"
"""Set this variable to ``no`` to compile every program, or to ``only`` to compile none if any are prebuilt."""
PLATFORMS = {("Linux", "x86_64"): "linux-64", ("Linux", "aarch64"): "linux-aarch64"}
CA_BUNDLES = ("CONDA_SSL_VERIFY", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "PIP_CERT")
"""Variables that may name a CA bundle, in order of precedence."""
REMEDY = (
    "Set HTTPS_PROXY to use a proxy, SSL_CERT_FILE to trust a private CA, or CONDA_CHANNEL_ALIAS to use a mirror. "
    f"To compile the programs from Go modules instead, set {SWITCH}=no."
)


@dataclass(frozen=True)
class Package:
    """A pinned conda package."""

    channel: str
    platform: str
    name: str
    version: str
    build: str
    extension: str
    sha256: str
    programs: Mapping[str, str]
    """Path in the package by program name."""

    def directory(self) -> Path:
        """Return the cache directory of the package's programs."""
        return cache_directory() / "tools" / f"{self.name}-{self.version}-{self.sha256[:16]}"


def available() -> dict[str, Package]:
    """Return the package of each program that is prebuilt for this machine.

    Raises:
        RuntimeError: ``AGENTSCALER_PREBUILT`` has an invalid value.
    """
    return {program: package for package in packages() for program in package.programs}


def packages(group: str = "") -> tuple[Package, ...]:
    """Return the pinned packages for this machine: the single programs, or a group that is installed together.

    Raises:
        RuntimeError: ``AGENTSCALER_PREBUILT`` has an invalid value.
    """
    wanted = os.environ.get(SWITCH) or "yes"
    if wanted not in {"yes", "no", "only"}:
        raise RuntimeError(f"{SWITCH}={wanted} is not valid. Use yes, no or only.")
    here = PLATFORMS.get((platform.system(), platform.machine()))
    return _pinned(here, group) if here and wanted != "no" else ()


def is_required() -> bool:
    """Return whether only prebuilt programs may be used. On a platform without any, all programs are compiled."""
    return os.environ.get(SWITCH) == "only" and bool(available())


@cache
def _pinned(conda_platform: str, group: str) -> tuple[Package, ...]:
    pins = tomllib.loads(PINS.read_text())
    entries = (pins[group] if group else pins).get(conda_platform, ())
    return tuple(Package(pins["channel"], conda_platform, **entry) for entry in entries)


def install(package: Package, directory: Path) -> None:
    """Download a package, verify its hash, and move its programs into the directory.

    Raises:
        RuntimeError: The installation failed. The message has the cause and the remedies.
    """
    what = f"{package.name} {package.version} from {package.channel}"
    try:
        python = environments.ensure("py-rattler", RATTLER)
    except subprocess.CalledProcessError:
        raise RuntimeError(f"Cannot install {what}, because pip could not install py-rattler. {REMEDY}") from None
    file = f"{package.platform}/{package.name}-{package.version}-{package.build}.{package.extension}"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="download-", dir=directory.parent) as scratch:
        script = Path(__file__).with_name("conda_download.py")
        argv = [str(python), "-I", str(script), package.channel, file, package.sha256, scratch]
        done = subprocess.run(argv, env={**os.environ, **certificates()}, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            cause = done.stderr.strip() or f"The download exited with code {done.returncode}."
            raise RuntimeError(f"Cannot install {what}: {cause}\n{REMEDY}")
        directory.mkdir(exist_ok=True)
        for program, path in package.programs.items():
            Path(scratch, "package", path).replace(directory / program)  # atomic, so an existing program is complete


def certificates() -> dict[str, str]:
    """Pass the user's CA bundle on as ``SSL_CERT_FILE``, the only one of these variables that py-rattler reads."""
    bundles = [path for name in CA_BUNDLES if (path := os.environ.get(name)) and Path(path).is_file()]
    return {"SSL_CERT_FILE": bundles[0]} if bundles else {}
