"""The public data sets: where they are, whom to credit, and the hashes of their files."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

RAW_PINS = Path(__file__).with_name("raw.sha256")
"""One line for each downloaded file. Its name is `OWNER/REPOSITORY/COMMIT/PATH`."""
DERIVED_PINS = Path(__file__).with_name("derived.sha256")
"""One line for each derived file, with the hash of its uncompressed content."""


@dataclass(frozen=True, slots=True)
class Source:
    """A repository on GitHub."""

    repository: str
    license: str
    credit: str

    def folder(self, raw: Path, pins: dict[str, str]) -> Path:
        """Return the directory that holds the files of the pinned commit."""
        [commit] = {name.split("/")[2] for name in pins if name.startswith(f"{self.repository}/")}
        return raw / self.repository / commit


AZURE = Source("Azure/AzurePublicDataset", "CC-BY-4.0", "Patel et al., Splitwise, ISCA 2024")
MOONCAKE = Source("kvcache-ai/Mooncake", "Apache-2.0", "Qin et al., Mooncake, FAST 2025")
SERVEGEN = Source("alibaba/ServeGen", "Apache-2.0", "Xiang et al., ServeGen, arXiv:2505.09999")
SESSIONS = Source("callanjfox/kv-cache-tester", "Apache-2.0", "Callan Fox, WEKA")
AUTOTHROTTLE = Source("microsoft/autothrottle", "MIT", "Autothrottle, NSDI 2024")
CILANTRO = Source("romilbhardwaj/cilantro-workloads", "MIT", "Cilantro, OSDI 2023")
SOURCES = (AZURE, MOONCAKE, SERVEGEN, SESSIONS, AUTOTHROTTLE, CILANTRO)


def read_pins(file: Path) -> dict[str, str]:
    """Return the hash of each name in a file that has the format of `sha256sum`."""
    return {name: digest for digest, name in map(str.split, file.read_text().splitlines())}


def credits_text() -> str:
    """Return the attribution that the licenses require."""
    lines = [f"- {each.credit}: https://github.com/{each.repository} ({each.license})" for each in SOURCES]
    return "\n".join(["The traces are converted or drawn from these data sets:", *lines]) + "\n"
