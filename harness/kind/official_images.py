"""The images that the makers of Prometheus and of the Prometheus Operator publish, pinned by tag and digest.

Each has the version that `harness/tools` pins for compilation, which a test checks. After an upgrade,
`docker buildx imagetools inspect REPOSITORY:TAG` prints the new digest.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class OfficialImage:
    """A published image, and the program that replaces it if it cannot be pulled.

    Attributes:
        repository: The image's name, including its registry.
        tag: The version of the release.
        digest: The digest of the image for all platforms.
        program: The name under which the harness compiles the same program.
        path: The image's entry point. An image of the compiled program has the same.
    """

    repository: str
    tag: str
    digest: str
    program: str
    path: str

    @property
    def reference(self) -> str:
        """The name by which Docker pulls the image."""
        return f"{self.repository}:{self.tag}@{self.digest}"


PROMETHEUS = OfficialImage(
    repository="docker.io/prom/prometheus",
    tag="v3.15.0",
    digest="sha256:efd719c99d83b060d9daefdcf00360461adf279f45ef5391f8d111892118753e",
    program="prometheus-kubernetes",
    path="/bin/prometheus",
)
PROMETHEUS_OPERATOR = OfficialImage(
    repository="quay.io/prometheus-operator/prometheus-operator",
    tag="v0.93.0",
    digest="sha256:a001ed10a3823bbf2410ea347796d0e35ff8decd24fb98acbe7ab9e98d431c39",
    program="prometheus-operator",
    path="/bin/operator",
)
CONFIG_RELOADER = OfficialImage(
    repository="quay.io/prometheus-operator/prometheus-config-reloader",
    tag="v0.93.0",
    digest="sha256:0ccb22ca9f3f6fd9f76ce95585d18bd2e363d421c534dde710be4bd13caa551d",
    program="prometheus-config-reloader",
    path="/bin/prometheus-config-reloader",
)
"""The sidecar that the Prometheus Operator adds to Prometheus."""
