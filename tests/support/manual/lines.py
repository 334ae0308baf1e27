"""Reads ``lines.txt``, the one list of the manual's command lines.

| sign | the line is |
| --- | --- |
| none | from the manual, and asks nothing |
| ``?`` | from the manual, and asks on a terminal. ``?5``: in a script it is refused, with this exit code |
| ``@place`` | from the manual, and needs a real system. The test in ``PLACES`` runs it |
| ``+`` | a command that prepares the next lines |
| ``!`` | a method of ``ManualCluster`` that prepares them, with its arguments |
| ``=`` | a text that the command before has to print |
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

PLACES = {
    "installer": "tests/integration/test_installer.py",
    "systemd": "tests/integration/test_diagnosis_scripts.py",
    "drbd": "tests/drivers/test_replicas.py",
}


class Line(NamedTuple):
    sign: str
    text: str

    @property
    def is_from_manual(self) -> bool:
        return self.sign not in ("+", "!", "=")


def read_lines() -> list[Line]:
    """Return all lines in their order, without comments. A backslash continues a line."""
    content = re.sub(r"(?m)(^|  )# .*", "", Path(__file__).with_name("lines.txt").read_text())
    texts = filter(None, re.split(r"(?<!\\)\n", content))
    return [Line(*text.split(" ", 1)) if text[0] in "?@+!=" else Line("", text) for text in texts]


def lines_for(place: str) -> list[str]:
    """Return the commands that need this kind of real system."""
    return [line.text for line in read_lines() if line.sign == f"@{place}"]
