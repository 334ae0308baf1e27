"""`girginosvm explain`: help pages of error codes, without a server."""

from __future__ import annotations

import io
import json
from pathlib import Path

from girginosvm.cli import local
from girginosvm.cli.client import Client
from girginosvm.cli.display import output
from girginosvm.cli.main import CommandLine
from girginosvm.cli.parsing.completion import candidates, names_from_server
from girginosvm.core.texts import problem_pages
from girginosvm.core.texts.problem_aliases import ALIASES


def run_explain(*words: str) -> tuple[int, str, str]:
    stdout, stderr = io.StringIO(), io.StringIO()
    code = CommandLine("girginosvm", stdout, stderr, {"GIRGINOSVM_SOCKET": "/nowhere"}).run(["explain", *words])
    return code, stdout.getvalue(), stderr.getvalue()


def test_explain_prints_page_without_server() -> None:
    code, stdout, stderr = run_explain("pool-full")
    assert (code, stderr) == (0, "")
    first, *rest = stdout.splitlines()
    assert first == "The pool does not have enough free space (pool-full)"
    assert "    girginosvm storage pool list" in rest
    assert max(map(len, rest)) <= 88
    assert json.loads(run_explain("pool-full", "-f", "json")[1])["commands"][0] == "girginosvm storage pool list"


def test_explain_without_code_lists_all_codes() -> None:
    code, stdout, _ = run_explain()
    assert code == 0
    assert len(stdout.splitlines()) > 100
    assert any(line.startswith("pool-full ") for line in stdout.splitlines())


def test_explain_unknown_code_suggests_similar_code() -> None:
    code, stdout, stderr = run_explain("pol-full")
    assert (code, stdout) == (4, "")
    assert "girginosvm explain pool-full" in stderr
    for outside in ("../web/index", "/etc/passwd", "pool-full.md", ""):
        assert run_explain(outside or "..")[0] == 4


def test_explain_codes_are_completed() -> None:
    names = names_from_server(Client("/nowhere"))
    assert ("pool-full", "") in candidates(["explain", "pool-f"], names)


def test_problem_page_joins_words_broken_at_hyphen() -> None:
    page = problem_pages.parse_page("x", "# X\n\nSay `--dry-\nrun`, read-\nonly - or\n- not.\n\n    ls -\n    df\n")
    assert page.blocks == ("Say `--dry-run`, read-only - or - not.", ("ls -", "df"))


def test_commands_are_printed_below_their_step() -> None:
    page = problem_pages.parse_page("x", "# X\n\n1. First.\n\n    one\n\n2. Then.\n\n    two\n    three\n")
    printed = io.StringIO()
    output.write_problem_page(page, printed, terminal=False)
    assert [line.strip() for line in printed.getvalue().splitlines() if line] == [
        "X (x)",
        "1. First.",
        "one",
        "2. Then.",
        "two",
        "three",
    ]


def test_alias_shows_page_of_released_code() -> None:
    assert json.loads(run_explain("vm-deleting", "-f", "json")[1])["code"] == "vm-doomed"
    assert json.loads(run_explain("vm-not-found", "-f", "json")[1])["code"] == "vm-missing"
    assert json.loads(run_explain("NO-LEADER", "-f", "json")[1])["code"] == "no-leader"
    assert set(ALIASES.values()) <= set(problem_pages.list_codes())
    assert not set(ALIASES) & set(problem_pages.list_codes())


def test_systemd_advice_gets_note_without_systemd_unit(tmp_path: Path) -> None:
    advice = ["girginosvm doctor", "journalctl -u girginosvm-raft -n 20"]
    assert local.manual_start_note(advice, "/", [str(tmp_path)]) == local.MANUAL_START_NOTE
    assert (
        local.manual_start_note(["systemctl status libvirtd virtqemud; girginosvm doctor"], "/", [str(tmp_path)]) == ""
    )
    (tmp_path / "girginosvm.service").touch()
    assert local.manual_start_note(advice, "/", [str(tmp_path)]) == ""
    assert local.manual_start_note(advice, "/tmp/other", [str(tmp_path)]) == local.MANUAL_START_NOTE
