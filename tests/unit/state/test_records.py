"""Rows become records in several threads at once."""

from __future__ import annotations

import subprocess
import sys

from tests.support.node_processes import REPO

# msgspec evaluates the annotation of ``Inner`` while it prepares ``Outer``, which holds the first thread there.
TWO_FIRST_USES = """
import threading, time
from girginosvm.state.records import Record, to_record

is_preparing = threading.Event()

def slow_int():
    is_preparing.set()
    time.sleep(0.3)
    return int

class Inner(Record, frozen=True):
    number: "slow_int()"

class Outer(Record, frozen=True):
    inner: Inner

row = {"inner": {"number": 7}}
threading.Thread(target=to_record, args=(Outer, row)).start()
is_preparing.wait()
print(to_record(Outer, row).inner.number)
"""


def test_two_threads_can_be_the_first_to_load_a_kind_of_record() -> None:
    """It runs in a process of its own, since the failure is a segmentation fault."""
    command = [sys.executable, "-c", TWO_FIRST_USES]
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, timeout=60, check=False)
    assert (result.returncode, result.stdout, result.stderr) == (0, "7\n", "")
