"""Assemble the sources of the documentation site in build/docs.

The pages in docs/ link to examples, client READMEs and benchmark results elsewhere in the repository. These links work
on a Git host, but a site generator sees only one directory. This script copies docs/, adds each linked file as a page
below `repository/`, and adjusts the links. It uses only the standard library.
"""

from __future__ import annotations

import os
import re
import shutil
from functools import partial
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
_LINK: Final = re.compile(r"\]\((?P<path>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)")
_COPIED_AS_IS: Final = {".svg", ".png"}
_NOT_SEARCHED: Final = "---\nsearch:\n  exclude: true\n---\n\n"


def assemble(root: Path, output: Path) -> None:
    """Write the pages of `root`/docs, and everything that they link to, to `output`."""
    shutil.rmtree(output, ignore_errors=True)
    shutil.copytree(root / "docs", output)
    pending = sorted((root / "docs").rglob("*.md"))
    seen = set(pending)

    def relink(directory: Path, page: Path, link: re.Match[str]) -> str:
        target = (directory / link["path"]).resolve()
        if not (target.exists() and target.is_relative_to(root)):
            return link[0]  # the strict build reports it
        if (target / "README.md").exists():
            target /= "README.md"
        if target not in seen:
            seen.add(target)
            pending.append(target)
        return f"]({os.path.relpath(output / _site_path(root, target), page.parent)}{link['anchor'] or ''})"

    while pending:
        source = pending.pop()
        page = output / _site_path(root, source)
        page.parent.mkdir(parents=True, exist_ok=True)
        if page.suffix != ".md":
            shutil.copyfile(source, page)
        elif source.is_dir():
            page.write_text(_LINK.sub(partial(relink, source, page), _listing(root, source)), encoding="utf-8")
        elif source.suffix == ".md":
            text = source.read_text(encoding="utf-8")
            page.write_text(_LINK.sub(partial(relink, source.parent, page), text), encoding="utf-8")
        else:
            page.write_text(_source_page(root, source), encoding="utf-8")


def _site_path(root: Path, source: Path) -> Path:
    if source.is_relative_to(root / "docs") and source.is_file():
        return source.relative_to(root / "docs")
    # The site generator skips names that start with a dot.
    path = Path("repository", *(part.lstrip(".") for part in source.relative_to(root).parts))
    if source.is_dir():
        return path / "index.md"
    return path if source.suffix in {".md", *_COPIED_AS_IS} else path.with_name(f"{path.name.replace('.', '-')}.md")


def _listing(root: Path, directory: Path) -> str:
    entries = sorted(each.name for each in directory.iterdir() if each.is_file() or _is_listed(each))
    return f"{_NOT_SEARCHED}# {directory.relative_to(root)}\n\n" + "".join(f"- [{each}]({each})\n" for each in entries)


def _is_listed(directory: Path) -> bool:
    return any((directory / name).exists() for name in ("README.md", "__init__.py"))


def _source_page(root: Path, source: Path) -> str:
    text = source.read_text(encoding="utf-8").rstrip()
    return f"{_NOT_SEARCHED}# {source.relative_to(root)}\n\n````{source.suffix.lstrip('.')}\n{text}\n````\n"


if __name__ == "__main__":
    assemble(ROOT, ROOT / "build" / "docs")
