"""Runs the ``console`` blocks of the documentation on a node with a fake host, in the order of ``docs/README.md``.

The blocks of one page share a shell, so a later block can use what an earlier one has created. Pages share the node.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.node_processes import REPO, Node, create_qcow2

DOCS = REPO / "docs"
# A fake host has no KVM, so that `doctor` always has a warning (exit code 1).
GIRGINOSVM = """#!/bin/sh
{python} -m girginosvm "$@" || {{ code=$?; [ "$1:$code" = doctor:1 ] || exit $code; }}
"""
PAGE_TIMEOUT_S = 60
# These commands ask a reader before they act. Without a terminal they need `--yes`.
ASKING_COMMANDS = ("girginosvm vm disk delete ", "girginosvm event retention set ")
# What each page leaves behind, and later pages do not expect.
CLEAN_UP = {
    "addresses.md": ["ipam release servers 192.0.2.150"],
    "firewall.md": ["vm delete shop01 --force --purge --yes"],
    "images.md": ["image delete rocky-10"],
    "networking.md": ["net delete lab", "vpc delete acme-net", "project delete acme"],
    "placement-rules.md": [f"placement rule delete {name}" for name in ("shop", "dns", "licence")],
    "plans.md": ["vm delete shop01 --purge"],
    "snapshots.md": ["vm snapshot delete web01 --name pre-upgrade", "vm delete test01 --force --purge"],
    "storage.md": ["storage pool delete fast", "storage pool delete ssd", "storage pool release ssd --yes"],
    "virtual-hardware.md": ["cpu-model reset"],
}


def list_pages() -> list[Path]:
    """The pages in the order in which a reader meets them."""
    names = re.findall(r"\]\(((?!development/)[a-z/-]+\.md)\)", (DOCS / "README.md").read_text(encoding="utf-8"))
    pages = [DOCS / name for name in names]
    assert CLEAN_UP.keys() <= {page.name for page in pages}
    return pages


def create_script(page: Path) -> str:
    """The examples of a page as one script, with its clean-up. It prints the line number of each block."""
    script, is_example = ["set -euo pipefail"], False
    for number, line in enumerate(page.read_text(encoding="utf-8").splitlines(), 1):
        if line.startswith("```"):
            is_example = line == "```console"
            script += [f"echo '{page.name}, example in line {number}' >&2"] * is_example
        elif is_example:
            script.append(f"{line} --yes" if line.startswith(ASKING_COMMANDS) else line)
    script += [f"girginosvm {command}" for command in CLEAN_UP.get(page.name, ())]
    return "\n".join(script) + "\n"


@pytest.fixture
def shell_environment(tmp_path: Path) -> dict[str, str]:
    """The variables and files that the examples use."""
    (tmp_path / "bin").mkdir()
    command = tmp_path / "bin/girginosvm"
    command.write_text(GIRGINOSVM.format(python=sys.executable))
    command.chmod(0o755)
    for name in ("debian-12", "rocky-10"):
        create_qcow2(tmp_path / f"{name}.qcow2")
    (tmp_path / ".ssh").mkdir()
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / ".ssh/id_ed25519"], check=True)
    return {
        **os.environ,
        "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}",
        "PYTHONPATH": str(REPO),
        "HOME": str(tmp_path),
        "GIRGINOSVM_ROOT": str(tmp_path / "node"),
    }


def test_examples_of_documentation_run(tmp_path: Path, shell_environment: dict[str, str]) -> None:
    root = tmp_path / "node"
    root.mkdir()
    failures = []
    with Node(root, GIRGINOSVM_NODE_NAME="node1").ready() as node:
        (tmp_path / "ca.crt").write_bytes((root / "var/lib/girginosvm/pki/ca.crt").read_bytes())
        shell_environment["GVM"] = f"https://127.0.0.1:{node.port}"
        for page in list_pages():
            result = subprocess.run(
                ["bash", "-c", create_script(page)],
                stdin=subprocess.DEVNULL,
                cwd=tmp_path,
                env=shell_environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                check=False,
                timeout=PAGE_TIMEOUT_S,
            )
            if result.returncode:
                failures.append(f"exit code {result.returncode}:\n{result.stdout[-1500:]}")
    assert not failures, "\n\n".join(failures)
