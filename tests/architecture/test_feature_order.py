"""Features have an order, which import-linter checks, and only the owner of a table writes it."""

import ast
import re
import tomllib
from pathlib import Path

from girginosvm.features.registry import FEATURES, REGISTRY
from tests.support import syntax_trees

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "girginosvm/features"
# The feature whose schema creates a table owns it. These tables were released in the schema of another feature.
HANDED_OVER = {"vm_migration": "migration", "vm_leftover": "migration", "vm_home": "migration"}
OWNERS = {
    table: package
    for package, feature in zip(FEATURES, REGISTRY.features, strict=True)
    for change in feature.schema
    for table in re.findall(r"CREATE TABLE (\w+)", change.sql)
} | HANDED_OVER
WRITE = re.compile(r"\b(?:INTO|(?<!DO )UPDATE|DELETE FROM) (\w+|\{)")
ANY_TABLE = "{"
MAX_MODULES = 25


def written_tables(source):
    """Return the tables that a module writes. A name that is computed is ``ANY_TABLE``."""
    tables = set()
    for node in ast.walk(syntax_trees.parse(source)):
        if isinstance(node, ast.JoinedStr) or (isinstance(node, ast.Constant) and isinstance(node.value, str)):
            tables.update(WRITE.findall(ast.unparse(node).replace("\\n", " ")))
        elif isinstance(node, ast.Call) and ast.unparse(node.func) == "tx.insert":
            tables.add(node.args[0].value if isinstance(node.args[0], ast.Constant) else ANY_TABLE)
    return tables


def test_only_its_owner_writes_a_table():
    """``state`` is exempt: it applies the rules that the owners have declared."""
    strangers = [
        f"{file.relative_to(ROOT)} writes {table}"
        for file in sorted(ROOT.glob("girginosvm/**/*.py"))
        if file.name != "schema.py" and not file.is_relative_to(ROOT / "girginosvm/state")
        for table in sorted(written_tables(file.read_text(encoding="utf-8")))
        if not (file.is_relative_to(FOLDER / OWNERS[table]) if table in OWNERS else table != ANY_TABLE)
    ]
    assert strangers == []


def test_writes_are_recognized():
    source = """
tx.insert("a", id=1)
tx.execute("UPDATE b SET n = 1")
tx.execute("INSERT OR REPLACE INTO c " "VALUES (1) ON CONFLICT DO UPDATE SET n = 2")
tx.execute(f"DELETE FROM {table} WHERE id IN (SELECT id FROM d)")
"""
    assert written_tables(source) == {"a", "b", "c", ANY_TABLE}


def test_feature_that_another_one_imports_has_a_place_in_the_order():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["importlinter"]
    (order,) = [rule["layers"] for rule in settings["contracts"] if rule.get("containers") == ["girginosvm.features"]]
    imported = set()
    for file in FOLDER.rglob("*.py"):
        for node in ast.walk(syntax_trees.parse(file.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ImportFrom):
                paths = [f"{node.module}.{alias.name}".split(".") for alias in node.names]
                names = {path[2] for path in paths if path[:2] == ["girginosvm", "features"]}
                imported |= names - {file.relative_to(FOLDER).parts[0]}
    assert imported - set(re.findall(r"\w+", " ".join(order))) == set()


def test_each_package_is_registered():
    assert sorted(FEATURES) == sorted(file.parent.name for file in FOLDER.glob("*/__init__.py"))


def test_no_folder_has_more_than_25_modules():
    folders = [file.parent for file in ROOT.glob("girginosvm/**/__init__.py")]
    sizes = {str(folder.relative_to(ROOT)): len(list(folder.glob("*.py"))) for folder in folders}
    assert {name: size for name, size in sizes.items() if size > MAX_MODULES} == {}
