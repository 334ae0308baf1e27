"""A reader can tell from each test what makes it fail."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
# Such as `assert_reaches`, Playwright's `expect`, `pytest.raises` and `pytest.fail`.
ASSERTING_CALL = re.compile(r"_?(assert|expect)(_\w+)?|raises|fail")
SAMPLE = '''
def test_waits(): wait_until(is_done)
async def test_has_another_docstring(): """It works."""
def test_calls_a_similar_name(): expected_rows()
class TestGroup:
    def test_method(self): check()
def test_explains(): """It waits. Fails
    if that takes 10 s."""
def test_asserts_in_its_scenario():
    def scenario(): assert is_done()
def test_raises(): pytest.raises(Conflict, run)
def test_expects(): expect(page).to_have_title("VMs")
def test_calls_an_assertion(): scenarios.assert_reaches(guest)
def helper(): pass
'''


def is_assertion(node: ast.AST) -> bool:
    if isinstance(node, ast.Call):
        return bool(ASSERTING_CALL.fullmatch(getattr(node.func, "attr", "") or getattr(node.func, "id", "")))
    return isinstance(node, ast.Assert)


def find_unexplained(scope: ast.Module | ast.ClassDef) -> list[str]:
    """Return the names of the tests that have neither an assertion nor "Fails if" in their docstring."""
    names = []
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            names += find_unexplained(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name.startswith("test_"):
            docstring = " ".join((ast.get_docstring(node) or "").split())
            if "Fails if" not in docstring and not any(map(is_assertion, ast.walk(node))):
                names.append(node.name)
    return names


def test_each_test_asserts_or_says_what_makes_it_fail() -> None:
    files = sorted((ROOT / "tests").rglob("test_*.py"))
    assert len(files) > 500
    found = [
        f"{file.relative_to(ROOT)}::{name}"
        for file in files
        for name in find_unexplained(ast.parse(file.read_text(encoding="utf-8")))
    ]
    assert not found, (
        'These tests assert nothing by themselves. Add an assertion, or a docstring with "Fails if" and the condition '
        "that their waits or helpers check:\n" + "\n".join(found)
    )


def test_search_finds_tests_without_assertion_and_explanation() -> None:
    assert find_unexplained(ast.parse(SAMPLE)) == [
        "test_waits",
        "test_has_another_docstring",
        "test_calls_a_similar_name",
        "test_method",
    ]
