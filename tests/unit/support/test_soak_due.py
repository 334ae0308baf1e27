"""Which changes concern a file of tests, according to its record."""

import subprocess
from pathlib import Path

import pytest

from tests.support.soak.due import DueFiles
from tests.support.soak.records import RECORDS, Record, group_paths, read_records, write_records
from tests.support.soak.repository import Repository
from tests.support.soak.results import SoakError

ROOT = Path(__file__).parents[3]
FUNCTION = "def work(): ...\n"
FILES = {
    "girginosvm/vm/commands.py": (
        "from girginosvm.core import limits\nfrom girginosvm.core.rows import Row\n"
        "from girginosvm.core.unused import work\nfrom girginosvm.core.states import State\n"
        "def apply(): return limits.MAX\n"
    ),
    "girginosvm/vm/queries.py": FUNCTION,
    "girginosvm/vm/schema.py": "SCHEMA = ''\n",
    "girginosvm/backup/schema.py": "SCHEMA = ''\n",
    "girginosvm/core/limits.py": "MAX = 1\n" + FUNCTION,
    "girginosvm/core/rows.py": "class Row:\n    name: str\n" + FUNCTION,
    "girginosvm/core/unused.py": "MAX = 1\n" + FUNCTION,
    "girginosvm/core/states.py": "class State(enum.StrEnum):\n    " + FUNCTION,
    "tests/golden/openapi.json": "",
    "assets/web/app.js": "",
    "docs/page.md": "",
    "requirements/dev.txt": "",
    "tests/always.toml": "",
    "tests/support/lab/systemd_host.py": FUNCTION,
    "tests/support/lab/lab_host.py": FUNCTION,
    "tests/e2e/test_a.py": "",
    "tests/e2e/test_b.py": "",
}
USED = ("girginosvm/vm/commands.py", "assets/web/app.js", "tests/always.toml", "tests/e2e/test_a.py")
TEST = "tests/e2e/test_a.py"


def git(root, *arguments):
    command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments]
    return subprocess.run(command, cwd=root, check=True, capture_output=True, text=True).stdout.strip()


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for command in (("init",), ("add", "."), ("commit", "-m", "First")):
        git(tmp_path, *command)
    return tmp_path


def due_files(root, *further, commit=None):
    record = Record(commit or git(root, "rev-parse", "HEAD"), True, group_paths((*USED, *further), FILES))
    return DueFiles(Repository(root), {TEST: record})


@pytest.mark.parametrize(
    ("path", "is_due"),
    [
        pytest.param("girginosvm/vm/commands.py", True, id="module that has run"),
        pytest.param("girginosvm/vm/queries.py", False, id="module beside it"),
        pytest.param("girginosvm/vm/schema.py", True, id="module without functions beside it"),
        pytest.param("girginosvm/backup/schema.py", False, id="module without functions elsewhere"),
        pytest.param("girginosvm/core/limits.py", True, id="constant that is used"),
        pytest.param("girginosvm/core/rows.py", True, id="class without methods that is used"),
        pytest.param("girginosvm/core/states.py", True, id="enum that is used"),
        pytest.param("girginosvm/core/unused.py", False, id="function that is only imported"),
        pytest.param("girginosvm/vm/new.py", True, id="new module beside it"),
        pytest.param("girginosvm/vm/new/deeper/module.py", True, id="new package below it"),
        pytest.param("girginosvm/backup/new.py", False, id="new module elsewhere"),
        pytest.param("assets/web/app.js", True, id="file that was read"),
        pytest.param("assets/web/new/page.js", True, id="new folder beside it"),
        pytest.param("docs/page.md", False, id="file that was not read"),
        pytest.param("requirements/dev.txt", True, id="library"),
        pytest.param("tests/always.toml", False, id="list of tests"),
        pytest.param(TEST, True, id="the file itself"),
        pytest.param("tests/e2e/test_b.py", False, id="other test"),
        pytest.param("tests/e2e/test_new.py", False, id="new test"),
    ],
)
def test_change_concerns_a_file_only_if_the_file_can_have_used_the_path(root, path, is_due):
    assert due_files(root).is_concerned(TEST, [path]) == is_due


def test_each_change_concerns_a_file_without_a_record(root):
    assert due_files(root).is_concerned("tests/e2e/test_b.py", ["docs/page.md"])
    assert due_files(root).has_changed("tests/e2e/test_b.py")


def test_list_of_tests_concerns_a_record_of_only_the_quick_tests(root):
    record = Record(git(root, "rev-parse", "HEAD"), False, group_paths(USED, FILES))
    assert DueFiles(Repository(root), {TEST: record}).is_concerned(TEST, ["tests/always.toml"])


@pytest.mark.parametrize("used", ["tests/support/lab/systemd_host.py", "tests/golden/openapi.json"])
def test_all_code_concerns_a_host_that_runs_a_copy_and_a_comparison_of_declarations(root, used):
    due = due_files(root, used)
    assert [due.is_concerned(TEST, [path]) for path in ("girginosvm/vm/queries.py", "docs/page.md")] == [True, False]


def test_moved_module_and_unknown_commit_make_a_file_due(root):
    assert not due_files(root).has_changed(TEST)
    assert due_files(root, commit="0" * 8).has_changed(TEST)
    git(root, "mv", "girginosvm/vm/commands.py", "girginosvm/backup/commands.py")
    assert due_files(root).has_changed(TEST)


def test_change_is_what_is_not_pushed_or_not_committed_or_else_the_last_commit(root):
    def change():
        repository = Repository(root)
        return repository.changes_since(repository.base_of_change())

    git(root, "branch", "pushed")
    (root / "first.txt").touch()
    assert change() == {"first.txt"}
    git(root, "add", ".")
    git(root, "commit", "-m", "Second")
    assert change() == {"first.txt"}
    (root / "second.txt").touch()
    assert change() == {"second.txt"}
    git(root, "branch", "--set-upstream-to", "pushed")
    assert change() == {"first.txt", "second.txt"}


def test_record_keeps_its_paths_and_a_whole_folder_as_one(tmp_path):
    used = {"Makefile", "a/one.py", "a/two.py", "a/page.md", "b/only.py", "c/with space.txt"}
    record = Record("abc", False, group_paths(used, {*used, "README.md", "a/unused.py", "c/unused.txt"}))
    write_records(tmp_path / "records", {TEST: record})
    assert read_records(tmp_path / "records")[TEST].expand() == {*used, "b/*", "c/*"} - {
        "b/only.py",
        "c/with space.txt",
    }


def test_damaged_line_of_the_records_is_named(tmp_path):
    (tmp_path / "records").write_text("tests/test_a.py\tabc\tall\ta/*\r\n<<<<<<< HEAD\n")
    with pytest.raises(SoakError, match=r"line 2 .* is not a record: '<<<<<<< HEAD'"):
        read_records(tmp_path / "records")


def test_records_of_the_repository_can_be_read():
    assert read_records(ROOT / RECORDS)
