"""The images that the benchmark needs in addition to those of the kind harness."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass
from pathlib import Path

from benchmarks.live import keda, manifests
from harness.kind import images
from harness.kind.engine import Engine, Registry, run
from harness.kind.stages import stage

HERE = Path(__file__).parent


@dataclass(frozen=True)
class Baseline:
    """The operator image and the chart of another commit."""

    image: str
    chart: Path


@dataclass(frozen=True)
class Built:
    keda_images: dict[str, str]
    baseline: Baseline | None

    @property
    def images(self) -> list[str]:
        return [manifests.IMAGE, *self.keda_images.values(), *([self.baseline.image] if self.baseline else [])]


def build(engine: Engine, registry: Registry, baseline: str | None, scratch: Path) -> Built:
    """Build the images that have changed. The baseline's sources are extracted into `scratch`."""
    dockerfile = HERE / "pods/Dockerfile"
    registry.supply(dockerfile)
    with stage("build the benchmark's agent image"):
        engine.docker("build", "--quiet", "--network=host", "--file", dockerfile, "--tag", manifests.IMAGE, HERE)
    return Built(keda.build(engine, registry), _baseline(engine, registry, baseline, scratch) if baseline else None)


def _baseline(engine: Engine, registry: Registry, commit: str, scratch: Path) -> Baseline:
    with stage(f"build the operator image of {commit}"):
        tree, archive = scratch / "baseline", scratch / "baseline.tar"
        tree.mkdir()
        # File modes are part of Docker's cache key, so they must equal those of a checkout.
        _git("-c", "tar.umask=022", "archive", f"--output={archive}", commit)
        subprocess.run(["tar", "-xf", archive, "-C", tree], check=True)
        registry.supply(tree / "Dockerfile")
        return Baseline(images.build_operator(engine, tree), tree / "charts/agentscaler")


def commit_of(reference: str) -> str:
    """Return the abbreviated hash of a Git reference. Raise RuntimeError if it names no commit."""
    return _git("rev-parse", "--verify", "--short=8", f"{reference}^{{commit}}")


def current_commit() -> str:
    """Return the abbreviated hash of the work tree's commit, with a suffix if tracked files have changed."""
    return _git("describe", "--always", "--abbrev=8", "--exclude=*", "--dirty")


def _git(*arguments: str) -> str:
    return run(["git", "-C", images.ROOT, *arguments], {}).stdout.strip()
