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
    def tested(parent):
        return {path.parent.name for path in ROOT.glob(f"tests/{level}/{parent}/*/test_*.py")}

    def names_in(directory):
        return {path.stem for path in (ROOT / directory).iterdir()}

    assert tested("operator")
    assert tested(".") <= names_in(".") | {"chart", "project"}
    assert tested("operator") <= names_in("operator/agentscaler")
    assert tested("gate") <= names_in("gate/agentscaler_gate")
    assert tested("cli") <= names_in("cli/agentscaler_cli")
