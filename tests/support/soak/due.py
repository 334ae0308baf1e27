"""Decides from its record whether a change concerns a file of tests."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cache

from tests.support.selection import LIST
from tests.support.soak.declarations import Declarations
from tests.support.soak.records import RECORDS, Record, folder_of
from tests.support.soak.repository import Repository
from tests.support.soak.results import RESULTS

# The beginnings of paths whose use no record shows, each with the beginning of the files of tests that they concern.
_UNRECORDED_FOR = {
    "requirements/": "tests/",
    "build/setup.sh": "tests/",
    "build/web/": "tests/panel/",
    "tests/panel/package": "tests/panel/",
    "girginosvm/": "tests/architecture/",  # they read routes, fields and tables from the registry
}
# The modules of hosts in which the use of some files is not recorded, each with the beginnings of those paths. Hosts
# with systemd run a copy of the checkout, and emulated hosts run scripts of the lab through an overlay.
_ALL_CODE = ("girginosvm/", "assets/", "packaging/", "tests/support/")
_UNRECORDED_IN = {
    "tests/support/lab/systemd_host.py": _ALL_CODE,
    "tests/support/lab/booted_host.py": _ALL_CODE,
    "tests/support/lab/kernel_host.py": ("tests/support/lab/",),
}
# A test that uses these compares declarations of the product, such as its routes, without a call of their modules.
_GOLDEN = ("tests/golden/", "girginosvm/cli/generate_command_table.py")
# These files choose tests and change the result of none. So they do not concern a file of which all tests run.
_LISTS = (LIST, RECORDS, RESULTS, "tests/simulation/quick_run.toml")


class DueFiles:
    """Compares changes in a repository with the records of its files of tests."""

    def __init__(self, repository: Repository, records: Mapping[str, Record]) -> None:
        self._repository = repository
        self._records = records
        declarations = Declarations(repository.root, repository.paths())
        self._has_functions, self._users_of = cache(declarations.has_functions), cache(declarations.users_of)

    def has_record(self, file: str) -> bool:
        return file in self._records

    def has_changed(self, file: str) -> bool:
        """Return whether anything that concerns a file has changed since its record, or is not known."""
        changed = self._repository.changes_since(self._records[file].commit) if file in self._records else None
        return changed is None or self.is_concerned(file, changed)

    def is_concerned(self, file: str, changed: Collection[str]) -> bool:
        """Return whether one of the changed paths concerns a file. Everything concerns a file without a record."""
        if file not in self._records or file in changed:
            return True
        record = self._records[file]
        changed = [path for path in changed if not (record.is_whole and path in _LISTS)]
        used = record.expand()

        def is_used(path: str) -> bool:
            return path in used or f"{folder_of(path)}*" in used

        unrecorded = [source for source, tests in _UNRECORDED_FOR.items() if file.startswith(tests)]
        unrecorded += [source for host, sources in _UNRECORDED_IN.items() if is_used(host) for source in sources]
        unrecorded += ["girginosvm/"] if any(path.startswith(_GOLDEN) for path in used) else []
        if any(is_used(path) or path.startswith(tuple(unrecorded)) for path in changed):
            return True
        folders = {folder_of(path) for path in used}
        return any(
            self._folder_standing_for(path, record) in folders
            or (_is_module(path) and any(map(is_used, self._users_of(path))))
            for path in changed
        )

    def _folder_standing_for(self, path: str, record: Record) -> str | None:
        """Return the folder with which a path counts, if the record could not have shown the path itself.

        That holds for a module without functions, and for a file that is newer than the record.
        """
        earlier = self._repository.paths_at(record.commit)
        if path.endswith(".py") and not _is_module(path):
            return None
        if earlier is None or path in earlier:
            return folder_of(path) if _is_module(path) and not self._has_functions(path) else None
        folder = folder_of(path)
        while folder and not any(each.startswith(folder) for each in earlier):
            folder = folder_of(folder[:-1])
        return folder or None


def _is_module(path: str) -> bool:
    """Return whether a path is Python code, but not a file of tests."""
    return path.endswith(".py") and not path.rpartition("/")[2].startswith("test_")
