"""Runs the examples of docs/backups/disaster-recovery.md in a shell, as an operator would."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.support.node_processes import REPO

_PAGE = REPO / "docs/backups/disaster-recovery.md"
_PROGRAM = f'#!/bin/sh\nPYTHONPATH={REPO} PYTHONDONTWRITEBYTECODE=1 exec {sys.executable} -m girginosvm "$@"\n'
# On a terminal these ask. A script answers with --yes.
_ASKING = re.compile(
    r"^(girginosvm(-center cluster backup restore| cluster remove| vm backup restore --all))", re.MULTILINE
)


class PageReader:
    """Works on the node below ``root``. ``home`` stands for /root, and has the secret of the destination.

    ``execute`` runs a command on the host and returns its output. ``places`` has what replaces texts of the page.
    """

    def __init__(
        self, root: Path, home: Path, secret: str, places: Mapping[str, str], execute: Callable[[list[str]], str]
    ) -> None:
        self._root, self.home, self._execute = root, home, execute
        home.mkdir()
        (home / "s3.secret").write_text(secret)
        for name in ("girginosvm", "girginosvm-center"):
            (home / name).write_text(_PROGRAM)
            (home / name).chmod(0o755)
        self._places = {**places, "/root/": f"{home}/", "/var/backups/": f"{root}/var/backups/"}

    def follow(self, heading: str, block: int | None = None, **placeholders: str) -> str:
        """Run the examples of the section whose heading begins like this, or one of them. Returns the output."""
        (section,) = (text for text in _PAGE.read_text().split("\n## ") if text.startswith(heading))
        blocks = re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
        script = _ASKING.sub(r"\1 --yes", "".join(blocks) if block is None else blocks[block])
        for old, new in (self._places | placeholders).items():
            script = script.replace(old, new)
        return self.run(script)

    def run(self, script: str) -> str:
        variables = (f"PATH={self.home}:{os.environ['PATH']}", f"GIRGINOSVM_ROOT={self._root}")
        return self._execute(["env", *variables, "bash", "-euo", "pipefail", "-c", script])
