"""Shell completion, also in a real bash that sources the script and calls the executable."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from girginosvm.cli.client import Client
from girginosvm.cli.parsing import completion

REPO = Path(__file__).parents[4]
# What bash does on Tab (bash(1), Programmable Completion), with the last word as the one to complete.
TAB = """
source <(girginosvm completion bash)
complete -p girginosvm >/dev/null || exit 9
COMP_WORDS=(girginosvm "$@"); COMP_CWORD=$#; COMP_LINE="${COMP_WORDS[*]}"; COMP_POINT=${#COMP_LINE}
_girginosvm
printf '%s\\n' "${COMPREPLY[@]}"
"""


@pytest.fixture
def tab(agent: Any, tmp_path: Path) -> Any:
    program = tmp_path / "bin/girginosvm"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m girginosvm "$@"\n')
    program.chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{program.parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(REPO),
        "GIRGINOSVM_SOCKET": agent.socket_path,
    }

    def press(*words: str) -> list[str]:
        done = subprocess.run(
            ["bash", "--norc", "-c", TAB, "bash", *words],
            capture_output=True,
            text=True,
            env=environment,
            timeout=30,
            check=False,
            cwd=tmp_path,
        )
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout.split()

    return press


def test_tab_completes_commands_flags_choices_and_codes(tab: Any) -> None:
    assert tab("v") == ["vm"]
    assert {"create", "list", "delete", "console"} <= set(tab("vm", ""))
    assert tab("vm", "create", "--mem") == ["--memory"]
    assert tab("vm", "create", "--firmware", "") == ["auto", "bios", "uefi"]
    assert tab("explain", "pool-fu") == ["pool-full"]
    assert tab("nothing", "at", "all") == []


def test_tab_completes_names_without_shell_characters(agent: Any, tab: Any) -> None:
    rows = [{"name": "web01"}, {"name": "web02"}, {"name": "web$(touch hacked)"}, {"name": "web\x1b[31m"}]
    agent.on("GET", "/v1/vms?limit=200", (200, {"items": rows, "next": ""}))
    assert tab("vm", "show", "we") == ["web01", "web02"]
    assert len(agent.requests) == 1


def offered(line: str, **names: list[str]) -> list[str]:
    """Return the completions of the last word. ``names`` are the names on the server, by resource."""
    return [word for word, _ in completion.candidates(line.split(" "), lambda resource: names.get(resource, []))]


def test_completion_skips_names_with_shell_characters(agent: Any) -> None:
    dangerous = {"name": "$(reboot)"}
    agent.on("GET", "/v1/vms?limit=200", (200, {"items": [{"name": "web01"}, {"name": "db01"}, dangerous]}))
    names = completion.names_from_server(Client(agent.socket_path))
    assert names("vm") == ["db01", "web01"]


def test_completion_offers_next_word_of_command() -> None:
    assert "vm" in offered("")
    assert offered("storage pool ") == [
        "accept",
        "check",
        "claim",
        "create",
        "delete",
        "extend",
        "fence",
        "list",
        "release",
        "set",
        "show",
        "unlock",
    ]
    assert offered("--root /x vm cr") == ["create"]


def test_completion_knows_aliases() -> None:
    assert offered("-o json vm cr") == ["create"]
    assert offered("vm list -o y") == ["yaml"]
    assert offered("vm show -o json we", vm=["web01"]) == ["web01"]
    assert offered("vm des") == ["destroy"]
    assert offered("vm de") == ["defaults", "delete", "device"]  # an alias is offered only if no name begins so
    assert {"join", "leave", "recover", "remove"} <= set(offered("cluster "))
    assert offered("nodes l") == ["list"]
    assert offered("vms rm web01 we", vm=["web01", "web02", "db01"]) == ["web01", "web02"]
    assert offered("membership drain h", member=["h1"]) == ["h1"]


def test_completion_offers_file_options() -> None:
    assert offered("image upload tiny --f") == ["--firmware", "--file", "--format"]
    assert offered("user create a --password") == ["--password", "--password-file"]


def test_completion_offers_flags_names_and_choices() -> None:
    assert "--memory" in offered("vm create --mem")
    assert offered("vm stop we", vm=["web01", "db01"]) == ["web01"]
    assert offered("vm create --image al", image=["almalinux-10", "debian-12"]) == ["almalinux-10"]
    assert offered("vm list -f y") == ["yaml"]
    assert offered("completion z") == ["zsh"]


def test_completion_offers_what_the_hosts_have(agent: Any) -> None:
    kinds = (("eth0", "card", []), ("br0", "bridge", ["eth0"]), ("br0", "bridge", ["eth1"]), ("empty", "bridge", []))
    devices = [{"name": name, "kind": kind, "ports": ports} for name, kind, ports in kinds]
    agent.on("GET", "/v1/network-devices", (200, {"items": devices}))
    agent.on("GET", "/v1/cpu-models", (200, {"items": [{"name": "EPYC"}]}))
    agent.on("GET", "/v1/nodes?limit=1", (200, {"items": [{"id": "n1"}]}))
    agent.on("GET", "/v1/nodes/n1/cpu", (200, {"machine_types": ["pc-q35-9.0"]}))
    agent.on("GET", "/v1/vm-backups/5d0c/restore", (200, {"original_networks": ["public"]}))
    agent.on("GET", "/v1/networks?limit=200", (200, {"items": [{"name": "lan"}]}))
    names = completion.names_from_server(Client(agent.socket_path))
    expected = {
        "net create public --bridge ": ["br0"],
        "vm create web --cpu-model ": ["EPYC", "host"],
        "cpu-model set E": ["EPYC"],
        "vm set web --machine-type ": ["latest", "pc-q35-9.0"],
        "vm backup restore 5d0c --network ": ["public=lan"],
        "vm backup restore 5d0c --network public = l": ["lan"],
    }
    assert {line: [word for word, _ in completion.candidates(line.split(" "), names)] for line in expected} == expected
