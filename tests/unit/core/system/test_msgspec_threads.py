"""Two threads use a struct type for the first time at once. msgspec 0.22 crashed on that."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.node_processes import REPO

# msgspec evaluates the annotation of ``Inner`` while it prepares ``Outer``, which holds the first thread there.
# The code runs in the place of a daemon's ``main``, in a process of its own, since the failure is a segmentation fault.
TWO_FIRST_USES = """
import sys, threading, time, types
import msgspec
from girginosvm.__main__ import main

is_preparing = threading.Event()

def slow_int():
    is_preparing.set()
    time.sleep(0.3)
    return int

class Inner(msgspec.Struct):
    number: "slow_int()"

class Outer(msgspec.Struct):
    inner: Inner

row = dict(inner=dict(number=7))

def use():
    return {use}

def run(_):
    threading.Thread(target=use).start()
    is_preparing.wait()
    print(use().inner.number)

sys.modules["girginosvm.daemon.agent.main"] = types.SimpleNamespace(main=run)
sys.argv[1:] = ["agent"]
main()
"""


@pytest.mark.parametrize(
    "use",
    [
        "msgspec.convert(row, Outer, strict=False)",
        "msgspec.convert([row], type=tuple[Outer, ...])[0]",
        "msgspec.json.decode(msgspec.json.encode(row), type=Outer)",
        "msgspec.msgpack.decode(msgspec.msgpack.encode(row), type=Outer | None)",
        "msgspec.json.Decoder(Outer).decode(msgspec.json.encode(row))",
        "msgspec.msgpack.Decoder(type=Outer).decode(msgspec.msgpack.encode(row))",
    ],
)
def test_two_threads_of_a_daemon_can_be_the_first_to_use_a_type(use: str) -> None:
    command = [sys.executable, "-c", TWO_FIRST_USES.format(use=use)]
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, timeout=60, check=False)
    assert (result.returncode, result.stdout, result.stderr) == (0, "7\n", "")
