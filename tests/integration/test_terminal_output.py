"""The daily commands on a pseudo-terminal, against a node on a fake host."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.manual.shell import Shell
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import REPO, create_qcow2


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    folder = tmp_path_factory.mktemp("terminal")
    with run_nodes(folder) as start:
        node = start("h1").ready()
        node.upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
        yield Shell(node.root, folder / "home")


def show(shell: Shell, line: str, code: int = 0) -> str:
    """Return what stays on the terminal: the last progress line is erased, and with it all before it."""
    result = shell.run_on_terminal(f"girginosvm {line}")
    assert result.code == code, result.output
    return re.sub(r"\x1b\[[\d;]*m", "", result.output.rpartition("\x1b[2K")[2]).replace("\r", "").strip()


def test_daily_commands_answer_with_sentences(shell: Shell, tmp_path: Path) -> None:
    image = create_qcow2(tmp_path / "debian.qcow2")
    assert show(shell, f"image upload debian --file {image}") == "The image debian was uploaded."
    assert show(shell, "net create lan --bridge br0 --cidr 10.78.0.0/24").startswith("The network lan was created")
    created = show(shell, "vm create web01 --image debian --network lan --address 10.78.0.100")
    summary = "On h1, in pool default, on network lan, not protected, not backed up, all ports open."
    assert created == f"web01 runs on h1, 10.78.0.100.\n\n{summary}"
    assert re.fullmatch(r"web01 has the new snapshot \d{4}-\S+\.", show(shell, "vm snapshot create web01"))
    assert show(shell, "vm clone web01 db").startswith("db was cloned from web01 and runs on h1")
    rows = [line.split()[:2] for line in show(shell, "vm list").splitlines()]
    assert [row for row in rows if row[0] != "guest"] == [["NAME", "PROJECT"], ["db", "default"], ["web01", "default"]]
    assert show(shell, "vm stop web01") == "web01 is stopped."
    assert re.search(r"^Token: ops-\S{40,}$", show(shell, "token create ci --role viewer"), re.MULTILINE)


def test_create_does_not_replace_a_security_group(shell: Shell) -> None:
    assert show(shell, "fw group create web") == "The security group web was stored."
    assert "the name web is taken" in show(shell, "fw group create web", code=5)


def test_default_size_that_contradicts_a_plan_is_refused(shell: Shell) -> None:
    show(shell, "plan create duo --vcpu 2 --memory 64M --disk 1G")
    for size in ("--vcpu 1", "--memory 1G"):
        assert "2 vCPUs and 64 MiB" in show(shell, f"vm create duo --image tiny --plan duo {size}", code=2)
    in_script = shell.run_in_script(
        "girginosvm vm create duo --image tiny --plan duo --vcpu 1 && girginosvm vm delete duo --force"
    )
    assert (in_script.code, "sets the size" in in_script.output) == (0, True)


def test_import_explains_its_preview_and_names_an_empty_file(shell: Shell, tmp_path: Path) -> None:
    disk, empty = create_qcow2(tmp_path / "disk.qcow2"), tmp_path / "empty.qcow2"
    empty.touch()
    preview = shell.run_on_terminal(f"girginosvm vm import {disk} --name new --dry-run").output
    assert "virtio if its drivers can be installed, otherwise sata" in preview
    assert "empty.qcow2 is empty" in show(shell, f"vm import {disk} {empty} --name new", code=2)


def test_chosen_key_ends_the_console_and_the_default_one_reaches_the_guest(shell: Shell) -> None:
    assert shell.run_in_script("girginosvm vm create guest --image tiny").code == 0
    primary, terminal = os.openpty()
    command = ["timeout", "90", sys.executable, "-m", "girginosvm", "vm", "console", "guest", "--root", shell.root]
    environment = os.environ | {"GIRGINOSVM_CONSOLE_ESCAPE": "ctrl-x"}
    with subprocess.Popen(command, cwd=REPO, env=environment, stdin=terminal, stdout=terminal, stderr=terminal) as run:
        os.close(terminal)
        output = b""
        for expected, keys in ((b"press Ctrl-X", b"a\x1db"), (b"a\x1db", b"\x18")):  # the guest repeats its input
            while expected not in output:
                output += os.read(primary, 4096)
            os.write(primary, keys)
    os.close(primary)
    assert run.returncode == 0
