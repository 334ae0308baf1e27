"""Only the owner of a table writes it, and modules import each other in no cycle. import-linter orders the areas."""

import ast
import re
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

from girginosvm.features.registry import FEATURES, REGISTRY

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "girginosvm/features"
# The package whose schema creates a table owns it. These tables were released in the schema of another feature.
HANDED_OVER = dict.fromkeys(("vm_migration", "vm_leftover", "vm_home"), "vm/migration")
OWNERS = {
    table: manifest.rpartition(".")[0].replace(".", "/")
    for manifest, feature in zip(FEATURES, REGISTRY.features, strict=True)
    for change in feature.schema
    for table in re.findall(r"CREATE TABLE (\w+)", change.sql)
} | HANDED_OVER
# These columns of a released table belong to one module of another package.
PROTECTION = FOLDER / "replication/protection/service.py"
PROTECTION_TABLE, PROTECTION_COLUMNS = "replica_set", {"protected", "epoch", "absent_voters"}
WRITE = re.compile(r"\b(?:INTO|(?<!DO )UPDATE|DELETE FROM) (\w+|\{)")
ANY_TABLE = "{"
MAX_MODULES = 25


def written_tables(source):
    """Return the tables that a module writes. A name that is computed is ``ANY_TABLE``."""
    tables = set()
    for node in ast.walk(ast.parse(source)):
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
        if not file.name.endswith("schema.py") and not file.is_relative_to(ROOT / "girginosvm/state")
        for table in sorted(written_tables(file.read_text(encoding="utf-8")))
        if not (file.is_relative_to(FOLDER / OWNERS[table]) if table in OWNERS else table != ANY_TABLE)
        and (file, table) != (PROTECTION, PROTECTION_TABLE)
    ]
    assert strangers == []


def test_protection_and_replicated_disks_each_write_their_own_columns():
    def updated_columns(*files):
        source = "".join(file.read_text(encoding="utf-8") for file in files)
        assignments = re.findall(rf'UPDATE {PROTECTION_TABLE} SET (.*?)(?: WHERE|")', source)
        return {column for each in assignments for column in re.findall(r"\w+", re.sub(r"= (\(.*|[^,]*)", "", each))}

    assert updated_columns(PROTECTION) == PROTECTION_COLUMNS
    assert not re.search(r"INTO|DELETE FROM|tx\.insert", PROTECTION.read_text(encoding="utf-8"))
    of_owner = updated_columns(*(FOLDER / OWNERS[PROTECTION_TABLE]).glob("*.py"))
    assert "discards" in of_owner
    assert not of_owner & PROTECTION_COLUMNS


def test_writes_are_recognized():
    source = """
tx.insert("a", id=1)
tx.execute("UPDATE b SET n = 1")
tx.execute("INSERT OR REPLACE INTO c " "VALUES (1) ON CONFLICT DO UPDATE SET n = 2")
tx.execute(f"DELETE FROM {table} WHERE id IN (SELECT id FROM d)")
"""
    assert written_tables(source) == {"a", "b", "c", ANY_TABLE}


def module_name(file):
    return ".".join(file.relative_to(ROOT).with_suffix("").parts)


@pytest.mark.parametrize("package", ["features", "cli"])
def test_modules_import_each_other_in_no_cycle(package):
    """Fails if there is a cycle, and names it. Imports inside functions, and those only for types, count too."""
    files = {module_name(file): file for file in (ROOT / "girginosvm" / package).rglob("*.py")}
    imports = {name: set() for name in files}
    for name, file in files.items():
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ImportFrom):
                imports[name] |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)} & set(files)
    imports["girginosvm.cli.command_table"] = set()  # generated data, which imports only the type of its rows
    TopologicalSorter(imports).prepare()


def test_each_manifest_is_registered():
    manifests = [file for file in FOLDER.rglob("*.py") if "MANIFEST: Final = Feature(" in file.read_text("utf-8")]
    assert sorted(f"girginosvm.features.{name}" for name in FEATURES) == sorted(map(module_name, manifests))
    assert [file for file in manifests if not file.name.endswith("feature.py")] == []


def test_architecture_page_names_each_package_in_the_row_of_its_area():
    page = (ROOT / "docs/development/architecture.md").read_text(encoding="utf-8")
    rows = dict(re.findall(r"^\| \[`(\w+)`\]\(#area-\w+\) (.*)", page, re.MULTILINE))
    packages = [file.parent for file in FOLDER.glob("*/*/__init__.py")]
    assert [each.name for each in packages if f"`{each.name}`" not in rows[each.parent.name]] == []


def test_no_folder_has_more_than_25_modules():
    folders = [file.parent for file in ROOT.glob("girginosvm/**/__init__.py")]
    sizes = {str(folder.relative_to(ROOT)): len(list(folder.glob("[!_]*.py"))) for folder in folders}
    assert {name: size for name, size in sizes.items() if size > MAX_MODULES} == {}
