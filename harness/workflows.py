"""`python -m harness.workflows` lints the GitHub workflows with actionlint, and their scripts with ShellCheck."""

from __future__ import annotations

import subprocess
import sys

from harness import builder, prebuilt, tools
from harness.families import ROOT


def main() -> int:
    """Return actionlint's exit code."""
    try:
        actionlint = tools.ensure("actionlint")["actionlint"]
        shellcheck = _shellcheck()
    except RuntimeError as error:
        sys.exit(f"tools: {error}")
    # Without the files, actionlint looks for them only in a Git checkout.
    workflows = sorted(ROOT.glob(".github/workflows/*.y*ml"))
    return subprocess.run([actionlint, f"-shellcheck={shellcheck}", *workflows], cwd=ROOT, check=False).returncode


def _shellcheck() -> str:
    """Return the pinned ShellCheck. Without one, actionlint uses that on the PATH, or else skips the scripts."""
    packages = prebuilt.packages("shellcheck")
    if not packages:
        return "shellcheck"
    (package,) = packages
    program = package.directory() / "shellcheck"
    if not program.exists():
        builder.say(f"downloading {package.name} {package.version} from {package.channel}")
        prebuilt.install(package, package.directory())
    return str(program)


if __name__ == "__main__":
    sys.exit(main())
