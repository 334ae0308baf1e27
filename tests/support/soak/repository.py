"""Asks Git about the files and the history of a checkout."""

from __future__ import annotations

import subprocess
from functools import cache
from pathlib import Path

from tests.support.soak.results import SoakError


class Repository:
    """A checkout. Answers about a commit are None if the checkout does not have that commit, as after a rebase."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.paths_at = cache(self._paths_at)
        self.changes_since = cache(self._changes_since)

    def paths(self) -> list[str]:
        """Return the files of the working tree, even if they are not committed yet."""
        paths = self._ask("ls-files", "-z", "--cached", "--others", "--exclude-standard")
        if paths is None:
            raise SoakError(f"Git cannot list the files of {self.root}. Run this in a clone that belongs to your user")
        return sorted(path for path in paths if (self.root / path).is_file())

    def test_files(self) -> list[str]:
        paths = (path for path in self.paths() if path.startswith("tests/") and path.endswith(".py"))
        return [path for path in paths if Path(path).name.startswith("test_")]

    def base_of_change(self) -> str:
        """Return the commit after which a developer's change begins.

        The change is all that is not pushed. Without an upstream branch it is all that is not committed. If that is
        nothing, the change is the last commit.
        """
        base = "".join(self._ask("merge-base", "HEAD", "@{upstream}") or ["HEAD"]).strip()
        return base if self.changes_since(base) else "HEAD~"

    def _paths_at(self, commit: str) -> frozenset[str] | None:
        return self._ask("ls-tree", "-z", "-r", "--name-only", "--end-of-options", commit)

    def _changes_since(self, commit: str) -> frozenset[str] | None:
        """Return the paths in which the working tree differs from a commit. A moved file has both of its paths."""
        changed = self._ask("diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--")
        new = self._ask("ls-files", "-z", "--others", "--exclude-standard")
        return None if changed is None or new is None else changed | new

    def _ask(self, *arguments: str) -> frozenset[str] | None:
        done = subprocess.run(["git", *arguments], cwd=self.root, capture_output=True, text=True, check=False)
        return None if done.returncode else frozenset(done.stdout.split("\0")) - {""}
