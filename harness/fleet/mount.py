"""A ConfigMap volume in the kubelet's layout, in which the symlink `..data` is swapped atomically."""

import base64
import itertools
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness.fleet.pod import ConfigMapMount


class MissingConfigMapError(LookupError):
    """A ConfigMap or key that the pod requires is missing."""


def files_of(mount: ConfigMapMount, config_map: Mapping[str, Any] | None) -> dict[str, bytes]:
    """Return the files of a mount. `config_map` is None if the ConfigMap does not exist.

    Raises:
        MissingConfigMapError: The ConfigMap or a requested key is missing and not optional.
    """
    if config_map is None:
        if mount.optional:
            return {}
        raise MissingConfigMapError(f'configmap "{mount.config_map}" not found')
    found = {key: text.encode() for key, text in (config_map.get("data") or {}).items()}
    found |= {key: base64.b64decode(text) for key, text in (config_map.get("binaryData") or {}).items()}
    if not mount.items:
        return found
    missing = [key for key, _ in mount.items if key not in found]
    if missing and not mount.optional:
        raise MissingConfigMapError(f'configmap "{mount.config_map}" has no key "{missing[0]}"')
    return {path: found[key] for key, path in mount.items if key in found}


class Volume:
    """A directory whose files `show` replaces atomically."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._versions = itertools.count(1)
        self._shown: dict[str, bytes] | None = None
        directory.mkdir(parents=True)

    def show(self, files: dict[str, bytes]) -> bool:
        """Replace the directory's content with `files`. Return False and do nothing if it is unchanged."""
        if files == self._shown:
            return False
        data = self.directory / "..data"
        old = data.resolve() if data.is_symlink() else None
        version = self.directory / f"..version_{next(self._versions)}"
        version.mkdir()
        for name, content in files.items():
            (version / name).parent.mkdir(parents=True, exist_ok=True)
            (version / name).write_bytes(content)
        link = self.directory / "..data_tmp"
        link.symlink_to(version.name)
        link.replace(data)
        # As with the kubelet, the file of an item "a/b" is reached through a link for "a".
        names = {Path(name).parts[0] for name in files}
        for name in names:
            if not (self.directory / name).is_symlink():
                (self.directory / name).symlink_to(Path("..data") / name)
        for entry in self.directory.iterdir():
            if not entry.name.startswith("..") and entry.name not in names:
                entry.unlink()
        if old is not None:
            shutil.rmtree(old)
        self._shown = dict(files)
        return True
