"""The programs that the harness can compile, and their cache locations."""

from __future__ import annotations

import hashlib
import json
import os
import re
import sys
from dataclasses import dataclass
from pathlib import Path

MODULES = Path(__file__).with_name("tools")
ROOT = Path(__file__).parents[1]


@dataclass(frozen=True)
class Family:
    """The binaries that one go.mod or Cargo.lock pins.

    Attributes:
        name: Directory under ``tools/``.
        packages: Go package by binary name. For a crate, the value is the binary name too.
        flags: Extra arguments for ``go build``.
        for_kind: Whether only the tests in e2e/ need them, so that `make tools` skips them.
        on_demand: Whether CI does without them, so that even `harness tools --all` skips them.
        home: Directory of the go.mod. Default: ``name`` under ``tools/``.
        crate: Whether the family is a Rust crate.
    """

    name: str
    packages: dict[str, str]
    flags: tuple[str, ...] = ()
    for_kind: bool = False
    on_demand: bool = False
    home: Path | None = None
    crate: bool = False

    @property
    def module(self) -> Path:
        """Directory of the go.mod or Cargo.toml."""
        return self.home or MODULES / self.name

    def directory(self) -> Path:
        """Return the cache directory of the binaries. It changes with the pins, the sources and the flags."""
        key = hashlib.sha256()
        for path in _sources(self.module, "Cargo" if self.crate else "go"):
            key.update(path.read_bytes())
        key.update(json.dumps([self.packages, self.flags, sys.platform, os.uname().machine]).encode())
        return cache_directory() / "tools" / f"{self.name}-{key.hexdigest()[:16]}"


def _sources(module: Path, language: str) -> list[Path]:
    if language == "go":
        sources = [each for each in module.glob("*.go") if not each.name.endswith("_test.go")]
        return [module / "go.mod", module / "go.sum", *sorted(sources)]
    return [module / "Cargo.toml", module / "Cargo.lock", *sorted(module.glob("src/**/*.rs"))]


def _pinned(family: str, module: str) -> str:
    """Return the version of a module that the family's go.mod requires."""
    found = re.search(rf"^\s*(?:require )?{re.escape(module)} (v\S+)", _go_mod(family), re.MULTILINE)
    if found is None:
        raise RuntimeError(f"tools/{family}/go.mod does not pin {module}")
    return found.group(1)


def pinned_version(binary: str) -> str:
    """Return the version of the module that a binary is built from, or an empty string for this repository's own."""
    family = FAMILY_OF[binary]
    if family.crate:
        return ""
    go_mod = (family.module / "go.mod").read_text()
    required: dict[str, str] = dict(re.findall(r"^\s*(?:require )?(\S+) (v\d\S*)", go_mod, re.MULTILINE))
    package = f"{family.packages[binary]}/"
    return required.get(max((each for each in required if package.startswith(f"{each}/")), key=len, default=""), "")


def _kubernetes_version() -> str:
    """Return the linker flags that set the version. Without them, clients see v0.0.0."""
    version = kubernetes_version()
    major, minor = version[1:].split(".")[:2]
    return " ".join(
        f"-X {package}.git{key}={value}"
        for package in ("k8s.io/component-base/version", "k8s.io/client-go/pkg/version")
        for key, value in (("Version", version), ("Major", major), ("Minor", minor))
    )


def kubernetes_version() -> str:
    """Return the pinned Kubernetes version, such as ``v1.36.3``."""
    return _pinned("kubernetes", "k8s.io/kubernetes")


def _helm_version(family: str, major: str) -> str:
    module = f"helm.sh/helm/{major}"
    return f"-X {module}/internal/version.version={_pinned(family, module)}"


def _go_mod(family: str) -> str:
    return (MODULES / family / "go.mod").read_text()


STRIP = "-s -w"
UNOPTIMIZED = ("-gcflags=all=-N -l -dwarf=false", "-gcflags=std=-dwarf=false", "-ldflags", STRIP)
"""For a program that is mostly idle. Optimizing its many packages would take longer than it ever runs."""
FAMILIES = (
    Family(
        "kubernetes",
        {
            name: f"k8s.io/kubernetes/cmd/{name}"
            for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl")
        },
        ("-ldflags", f"{STRIP} {_kubernetes_version()}"),
    ),
    Family("etcd", {"etcd": "go.etcd.io/etcd/server/v3"}, ("-ldflags", STRIP)),
    Family("kwok", {"kwok": "sigs.k8s.io/kwok/cmd/kwok"}, UNOPTIMIZED),
    Family(
        "prometheus",
        {name: f"github.com/prometheus/prometheus/cmd/{name}" for name in ("prometheus", "promtool")},
        # Without the tag the SDKs of all clouds are compiled in, which takes many minutes.
        ("-tags", "remove_all_sd", "-ldflags", STRIP),
    ),
    Family("helm", {"helm": "helm.sh/helm/v4/cmd/helm"}, ("-ldflags", f"{STRIP} {_helm_version('helm', 'v4')}")),
    Family("helm3", {"helm3": "helm.sh/helm/v3/cmd/helm"}, ("-ldflags", f"{STRIP} {_helm_version('helm3', 'v3')}")),
    Family("actionlint", {"actionlint": "github.com/rhysd/actionlint/cmd/actionlint"}, UNOPTIMIZED),
    Family(
        "prometheus-kubernetes",
        {"prometheus-kubernetes": "github.com/prometheus/prometheus/cmd/prometheus"},
        ("-tags", "remove_all_sd,enable_kubernetes_sd", "-ldflags", STRIP),  # with Kubernetes service discovery
        for_kind=True,
        home=MODULES / "prometheus",
    ),
    Family("kind", {"kind": "sigs.k8s.io/kind"}, ("-ldflags", STRIP), for_kind=True),
    Family(
        "node",
        {name: f"k8s.io/kubernetes/cmd/{name}" for name in ("kubelet", "kubeadm", "kube-proxy")},
        ("-ldflags", f"{STRIP} {_kubernetes_version()}"),
        for_kind=True,
    ),
    Family("coredns", {"coredns": "."}, UNOPTIMIZED, for_kind=True),
    Family("gitops-health", {"gitops-health": "."}, UNOPTIMIZED, for_kind=True),
    Family("karpenter", {"karpenter": "sigs.k8s.io/karpenter/kwok"}, UNOPTIMIZED, for_kind=True, on_demand=True),
    Family("pause", {"pause": "."}, ("-ldflags", STRIP), for_kind=True),
    Family(
        "redis-exporter", {"redis-exporter": "github.com/oliver006/redis_exporter"}, ("-ldflags", STRIP), for_kind=True
    ),
    Family(
        "openai-go-agent",
        {"openai-go-agent": "."},
        UNOPTIMIZED,
        for_kind=True,
        on_demand=True,
        home=ROOT / "e2e/agents/openai-go",
    ),
    Family("mcp-go-agent", {"mcp-go-agent": "."}, UNOPTIMIZED, for_kind=True, home=ROOT / "e2e/agents/mcp-go"),
    Family(
        "rust-agent",
        {"rust-agent": "rust-agent"},
        for_kind=True,
        on_demand=True,
        home=ROOT / "e2e/agents/rust",
        crate=True,
    ),
    *(
        Family(
            name,
            {name: f"github.com/kedacore/keda/v2/cmd/{command}"},
            UNOPTIMIZED,
            for_kind=True,
            on_demand=True,
            home=MODULES / "keda",
        )
        for name, command in (("keda", "operator"), ("keda-adapter", "adapter"))
    ),
    *(
        Family(
            name,
            {name: f"github.com/prometheus-operator/prometheus-operator/cmd/{command}"},
            UNOPTIMIZED,
            for_kind=True,
            on_demand=True,
            home=MODULES / "prometheus-operator",
        )
        for name, command in (
            ("prometheus-operator", "operator"),
            ("prometheus-config-reloader", "prometheus-config-reloader"),
        )
    ),
)
FAMILY_OF = {binary: family for family in FAMILIES for binary in family.packages}
ALL = tuple(binary for binary, family in FAMILY_OF.items() if not family.for_kind)
FOR_CI = tuple(binary for binary, family in FAMILY_OF.items() if not family.on_demand)
"""The programs that `harness tools --all` installs."""
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "etcd")
"""The programs that `ControlPlane` runs."""


def cache_directory() -> Path:
    """Return ``AGENTSCALER_CACHE``, or ``agentscaler`` in the user's cache directory."""
    configured = os.environ.get("AGENTSCALER_CACHE")
    if configured:
        return Path(configured).resolve()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "agentscaler"
