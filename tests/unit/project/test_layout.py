"""Where tests and their shared code belong."""

import ast

import pytest

from tests.support import ROOT

pytestmark = pytest.mark.slow


def imported(path):
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def test_no_file_imports_a_test_file():
    imports = [
        (path.name, name)
        for path in (*ROOT.glob("tests/**/*.py"), *ROOT.glob("e2e/*/*.py"))
        for name in imported(path)
        if name.startswith(("tests.", "e2e.")) and ".test_" in name
    ]
    assert not imports, "Move the shared code to tests/support."


@pytest.mark.parametrize("level", ["unit", "component"])
def test_directories_have_the_names_of_what_they_test(level):
    subjects = {path.stem for parent in (ROOT, ROOT / "operator/agentscaler") for path in parent.iterdir()}
    directories = {path.parent.name for path in ROOT.glob(f"tests/{level}/*/test_*.py")}
    assert directories
    assert directories <= subjects | {"chart", "project"}
