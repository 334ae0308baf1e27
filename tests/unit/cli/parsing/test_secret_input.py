"""Passwords and tokens from options, files, standard input and the environment. No error message shows them."""

import io
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

PASSWORD = "correct horse battery"
TOKEN = "ops-CGuZXENN2579sCSo0eNg-0GbjPH8lE2xC06diZX0eKnBwYd7seKcDH3cv-43F9_S"


class Stdin(io.TextIOWrapper):
    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data))


@pytest.mark.parametrize("data", [b"%s", b"%s\n", b"%s\r\n", b"\xef\xbb\xbf%s\r\n"])
@pytest.mark.parametrize("source", ["file", "-"])
def test_password_is_read_from_file_or_stdin(
    data: bytes, source: str, agent: Any, run_cli: Callable[..., Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("POST", "/v1/users", (201, {"user": "u1"}))
    (tmp_path / "p").write_bytes(data % PASSWORD.encode())
    monkeypatch.setattr(sys, "stdin", Stdin(data % PASSWORD.encode()))
    result = run_cli(f"user create a@example.org --password-file {source if source == '-' else tmp_path / 'p'}")
    assert (result.code, agent.requests[0].json["password"]) == (0, PASSWORD)


def test_admin_password_is_read_from_option_or_file(agent: Any, run_cli: Callable[..., Any], tmp_path: Path) -> None:
    agent.on("POST", "/v1/center/promote", (200, {"node": "n1"}))
    (tmp_path / "p").write_text(f"{PASSWORD}\n")
    promote = ["center", "promote", "--public-url", "https://center.example.net:1997"]
    for words in (
        ["--admin-password", PASSWORD],
        ["--admin-password-file", str(tmp_path / "p")],
        ["--password", str(tmp_path / "p")],
    ):
        assert run_cli([*promote, *words]).code == 0
        assert agent.requests[-1].json["admin_password"] == PASSWORD
    wrong = run_cli([*promote, "--password", PASSWORD])
    assert (wrong.code, PASSWORD in wrong.stderr) == (2, False)


@pytest.mark.parametrize("command", ["membership join", "witness add"])
def test_join_token_is_read_from_file_or_stdin(
    command: str, agent: Any, run_cli: Callable[..., Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = "/v1/membership/join" if command == "membership join" else "/v1/witness"
    agent.on("POST", path, (202, {"cluster": "c", "nodes": 1, "brings": "", "conflicts": []}))
    (tmp_path / "t").write_bytes(b"\xef\xbb\xbf" + TOKEN.encode() + b"\r\n")
    monkeypatch.setattr(sys, "stdin", Stdin(TOKEN.encode() + b"\n"))
    line = f"{command} --center https://192.0.2.10:1997 --no-wait"
    for rest in (f"--token-file {tmp_path / 't'}", "--token-file -"):
        assert run_cli(f"{line} {rest}").code == 0
        assert agent.requests[-1].json["token"] == TOKEN
        assert "Authorization" not in agent.requests[-1].headers


def test_token_file_beside_join_token_is_for_api(agent: Any, run_cli: Callable[..., Any], tmp_path: Path) -> None:
    agent.on("POST", "/v1/membership/join", (202, {"cluster": "c", "nodes": 1, "brings": "", "conflicts": []}))
    (tmp_path / "t").write_text("ops-of-the-api")
    result = run_cli(
        f"membership join --center https://192.0.2.10:1997 --token {TOKEN} --token-file {tmp_path / 't'} --no-wait"
    )
    assert (result.code, agent.requests[0].json["token"]) == (0, TOKEN)
    assert agent.requests[0].headers["Authorization"] == "Bearer ops-of-the-api"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("user create a@example.org", "--password-file - for standard input"),
        ("membership join --center https://192.0.2.10:1997", "--token-file - for standard input"),
        ("user create a@example.org --password-file /nowhere", "No such file"),
        ("user create a@example.org --password-file /", "Is a directory"),
        ("user create a@example.org --password-file /dev/null", "is empty"),
        ("user create a@example.org --password-file /etc/passwd", "several lines"),
        ("user create a@example.org --password x --password-file /etc/hostname", "cannot be combined"),
    ],
)
def test_unreadable_secret_is_usage_error(line: str, message: str, run_cli: Callable[..., Any]) -> None:
    result = run_cli(line)
    assert (result.code, result.stdout) == (2, "")
    assert message in result.stderr


@pytest.mark.parametrize("around", ["%s\r", "%s\n", " %s\r\n", '"%s"', "\ufeff%s"])
def test_token_from_environment_is_cleaned(around: str, agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/health", (200, {}))
    assert run_cli("health", GIRGINOSVM_API_TOKEN=around % TOKEN).code == 0
    assert agent.requests[0].headers["Authorization"] == f"Bearer {TOKEN}"


@pytest.mark.parametrize("inside", ["%s x", "%sş", "first\n%s", "%s\x00x"])
def test_invalid_token_is_refused_and_not_shown(inside: str, run_cli: Callable[..., Any], tmp_path: Path) -> None:
    (tmp_path / "t").write_text(inside % TOKEN, encoding="utf-8")
    for result in (
        run_cli("health", GIRGINOSVM_API_TOKEN=inside % TOKEN),
        run_cli(f"health --token-file {tmp_path / 't'}"),
    ):
        assert (result.code, TOKEN in result.stderr) == (2, False)


def test_traceback_has_no_secrets(tmp_path: Path) -> None:
    code = (
        "import sys\nfrom girginosvm.cli import main\n"
        "def fails(*_): raise RuntimeError(sys.argv[1:], main.os.environ['GIRGINOSVM_API_TOKEN'])\n"
        "main.CommandLine.run = fails\nsys.exit(main.main(sys.argv[1:], 'girginosvm'))"
    )
    process = subprocess.run(
        [sys.executable, "-c", code, "user", "create", "a", "--password", PASSWORD],
        capture_output=True,
        text=True,
        env={**os.environ, "GIRGINOSVM_API_TOKEN": TOKEN},
        cwd=Path(__file__).parents[4],
        timeout=60,
        check=False,
    )
    assert process.returncode == 70
    assert "RuntimeError" in process.stderr
    assert PASSWORD not in process.stderr
    assert TOKEN not in process.stderr


def test_missing_secret_is_prompted_on_terminal(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("POST", "/v1/membership/join", (202, {"cluster": "c", "nodes": 1, "brings": "", "conflicts": []}))
    monkeypatch.setattr(sys, "stdin", Terminal(""))
    monkeypatch.setattr("getpass.getpass", lambda prompt: f"{TOKEN}\n" if prompt == "token: " else "")
    assert run_cli("membership join --center https://192.0.2.10:1997 --no-wait").code == 0
    assert agent.requests[0].json["token"] == TOKEN


def test_line_end_in_environment_variable_is_ignored(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/health", (200, {}))
    assert run_cli("health", GIRGINOSVM_SOCKET=f"{agent.socket_path}\r\n", GIRGINOSVM_API="\r").code == 0


@pytest.mark.parametrize("password", [PASSWORD, " blanks around it ", '"in-quotes-123"', "çok-gizli-parola"])
@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("customer user create acme --email a@example.org", "/v1/customers/acme/users"),
        ("customer user set acme ada", "/v1/customers/acme/users/ada/settings"),
    ],
)
def test_password_of_a_tenant_is_sent_as_it_is(
    command: str, path: str, password: str, agent: Any, run_cli: Callable[..., Any], tmp_path: Path
) -> None:
    agent.on("POST", path, (200, {"id": "u1"}))
    (tmp_path / "p").write_text(f"{password}\n")
    result = run_cli(f"{command} --password-file {tmp_path / 'p'} --json")
    assert (result.code, agent.requests[-1].json["password"]) == (0, password)
