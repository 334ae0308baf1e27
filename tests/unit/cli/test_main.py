"""Running command lines: arguments, errors and exit codes."""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.system import start_failure
from tests.support.cli_process import start_cli
from tests.unit.cli.conftest import VM, VM_LIST_PATH


def test_join_token_is_not_sent_as_bearer_token(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/join", (202, {"cluster": "c", "nodes": 1, "brings": "", "conflicts": []}))
    result = run_cli("membership join --center https://192.0.2.10:1997 --token ops-0123456789 --no-wait")
    assert (result.code, result.stderr) == (0, "")
    (request,) = agent.requests
    assert request.json == {"center": "https://192.0.2.10:1997", "token": "ops-0123456789"}
    assert "Authorization" not in request.headers


def test_unencodable_characters_are_escaped(agent: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    agent.on("GET", "/v1/vms/web01", (200, {**VM, "notes": "Müşteri"}))
    monkeypatch.setenv("PYTHONIOENCODING", "iso-8859-1")
    process = start_cli(agent, "vm", "show", "web01")
    stdout, stderr = process.communicate(timeout=60)
    assert (process.returncode, stderr) == (0, b"")
    assert "Mü\\u015fteri".encode("iso-8859-1") in stdout


@pytest.mark.parametrize(
    ("status", "family", "code"),
    [
        (422, "Invalid", 2),
        (401, "Unauthenticated", 3),
        (404, "Missing", 4),
        (409, "InUse", 5),
        (403, "NotLicensed", 6),
        (503, "NoQuorum", 7),
        (502, "HostFault", 9),
        (409, "Unsafe", 10),
        (500, "Bug", 70),
    ],
)
def test_exit_code_follows_error_family(
    agent: Any, run_cli: Callable[..., Any], status: int, family: str, code: int
) -> None:
    body = {
        "type": "/problems/some-code",
        "family": family,
        "detail": "so it is",
        "faults": [{"pointer": "/a", "detail": "b"}],
    }
    agent.on("GET", "/v1/vms/web01", (status, body))
    result = run_cli("vm show web01")
    assert (result.code, result.stdout) == (code, "")
    assert result.stderr.splitlines()[:2] == ["girginosvm: so it is (some-code)", "  /a: b"]


@pytest.mark.parametrize("url", ["https://127.0.0.1:99999", "https://[::1", "https://a..b", "https://", "n1:1996"])
def test_invalid_url_is_usage_error(url: str, run_cli: Callable[..., Any]) -> None:
    result = run_cli(f"vm list --url {url} --token t")
    assert (result.code, "url-invalid" in result.stderr) == (2, True)


@pytest.mark.parametrize(
    "words",
    [
        ["vm", "create", "--name", "a", "--image", "b", "--user-data", "~nobodyhere/x"],
        ["vm", "show", "web\udcff"],
        ["vm", "list", "--limit", "1.5"],
        ["vm", "start", "a", "--timeout", "nan"],
        ["image", "upload", "a", "--file", "/"],
        ["vm", "create", "--name", "a", "--image", "b", "--user-data", "/"],
    ],
)
def test_invalid_argument_is_usage_error(words: list[str], agent: Any, run_cli: Callable[..., Any]) -> None:
    assert run_cli(words).code == 2
    assert agent.requests == []


def test_timeout_accepts_unit(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/a/start", (202, {"operation": "o1"}))
    agent.on("GET", "/v1/operations/o1", (200, {"state": "done"}))
    assert run_cli("vm start a --timeout 5m").code == 0


def test_unreachable_agent_exits_with_7_and_hint(run_cli: Callable[..., Any], tmp_path: Any) -> None:
    result = run_cli(f"vm list --socket {tmp_path}/none.sock")
    assert result.code == 7
    assert "systemctl status girginosvm" in result.stderr
    assert "--root DIR" in result.stderr


def test_unreachable_agent_error_includes_start_failure(run_cli: Callable[..., Any], tmp_path: Path) -> None:
    start_failure.save(tmp_path, start_failure.StartFailure("raft", "journal-lost", "the journal is gone", ""))
    result = run_cli(f"vm list --socket {tmp_path}/none.sock")
    assert result.code == 7
    assert "the raft process cannot start: the journal is gone (journal-lost)" in result.stderr
    assert "hint: girginosvm explain journal-lost" in result.stderr


def test_url_without_tls_is_refused(run_cli: Callable[..., Any]) -> None:
    for host in ("192.0.2.1", "127.0.0.1", "localhost"):  # no node listens without TLS, not even on loopback
        result = run_cli(f"vm list --url http://{host}:1996 --token t")
        assert (result.code, "url-not-encrypted" in result.stderr) == (10, True)
        assert f"use https: --url https://{host}:1996" in result.stderr


def test_control_characters_in_errors_are_escaped(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01", (404, {"code": "vm-missing", "detail": "no \x1b]0;x\x07"}))
    assert "\x1b" not in run_cli("vm show web01").stderr


def test_global_options_may_precede_command(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM))
    assert json.loads(run_cli("-f json vm show web01").stdout)["name"] == "web01"


def test_resource_name_lists_its_commands(run_cli: Callable[..., Any]) -> None:
    result = run_cli("vm --help")
    assert result.code == 0
    assert "vm create" in result.stdout
    assert run_cli("vm").code == 2


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("help", "vm list"),
        ("help all", "image list"),
        ("help vm", "vm create"),
        ("vm help", "vm create"),
        ("vms --help", "vm create"),
        ("cluster --help", "cluster join"),
        ("help vm create", "usage: girginosvm vm create NAME --image IMAGE [OPTIONS]"),
        ("help vm rm", "Other names: vm destroy, vm rm, vm remove"),
        ("cluster status --help", "usage: girginosvm status"),
    ],
)
def test_help_for_word_or_option(
    line: str, text: str, run_cli: Callable[..., Any], capsys: pytest.CaptureFixture[str]
) -> None:
    result = run_cli(line)
    assert (result.code, result.stderr) == (0, "")
    assert text in result.stdout + capsys.readouterr().out


@pytest.mark.parametrize("option", ["-o json", "-ojson", "--output json", "--output=json", "--json", "-fjson"])
def test_output_format_has_other_names(option: str, agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM))
    assert json.loads(run_cli(f"vm show web01 {option}").stdout) == VM
    assert json.loads(run_cli(f"{option} vm show web01").stdout) == VM


def test_unknown_command_gets_suggestion(run_cli: Callable[..., Any]) -> None:
    result = run_cli("vm crate --name x")
    assert result.code == 2
    assert "did you mean 'girginosvm vm create'?" in result.stderr


def test_doctor_settings_shows_sources_without_secrets(run_cli: Callable[..., Any], tmp_path: Any) -> None:
    file = tmp_path / "etc/girginosvm/girginosvm.toml"
    file.parent.mkdir(parents=True)
    file.write_text('node_name = "n1"\ntoken = "secret"\n', encoding="utf-8")
    result = run_cli(f"doctor settings -f json --root {tmp_path}")
    rows = {row["name"]: row for row in json.loads(result.stdout)}
    assert rows["node_name"] == {"name": "node_name", "value": "n1", "source": str(file), "cluster": ""}
    assert rows["port"]["source"] == "default"
    assert "secret" not in result.stdout


def test_doctor_settings_shows_those_of_running_service(run_cli: Callable[..., Any], tmp_path: Path) -> None:
    path = tmp_path / "run/girginosvm/agent.sock"
    path.parent.mkdir(parents=True)
    listen = (
        "import socket, sys; s = socket.socket(socket.AF_UNIX); s.bind(sys.argv[1]); s.listen(); print(flush=True); "
    )
    command = [sys.executable, "-c", listen + "sys.stdin.read()", str(path), "--port", "2000", "--dev"]
    environment = {"GIRGINOSVM_NODE_NAME": "n7"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as service:
        assert service.stdout is not None
        service.stdout.readline()
        result = run_cli(f"doctor settings --root {tmp_path}", GIRGINOSVM_NODE_NAME="other")
        service.communicate()
    rows = {line.split()[0]: line.split()[1:] for line in result.stdout.splitlines()}
    assert rows["node_name"] == ["n7", "GIRGINOSVM_NODE_NAME"]
    assert rows["port"] == ["2000", "--port"]
    assert "settings of the running service" in result.stderr
    result = run_cli(f"doctor settings --root {tmp_path}")
    assert "those of this shell" in result.stderr


def test_event_verify_ends_with_verdict(run_cli: Callable[..., Any], agent: Any) -> None:
    answer = {"events": 1200, "pruned": 0, "last_index": 9, "head": "ea", "next": "", "applied_index": 11}
    agent.on("GET", "/v1/events/verify", (200, answer), (200, answer))
    assert run_cli("event verify").stderr == "The event log is intact: 1,200 events verified.\n"
    assert run_cli("event verify -f json").stderr == ""


def test_closed_pipe_is_no_error(agent: Any) -> None:
    agent.on("GET", VM_LIST_PATH, (200, {"items": [VM] * 5000, "next": ""}))
    with start_cli(agent, "vm", "list") as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.readline()
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait(10) == 0


def test_field_error_names_option(agent: Any, run_cli: Callable[..., Any]) -> None:
    field_error = {"pointer": "/memory_mb", "detail": "must be at least 64 MiB, not 1 MiB"}
    body = {"family": "Invalid", "code": "body-invalid", "detail": "memory_mb: 64 MiB ...", "errors": [field_error]}
    agent.on("POST", "/v1/vms", (422, body))
    assert run_cli("vm create --name a --image tiny --memory 1").stderr.splitlines() == [
        "girginosvm: --memory: must be at least 64 MiB, not 1 MiB (body-invalid)",
        "  hint: girginosvm vm create --help",
    ]


def test_field_error_names_positional_value(agent: Any, run_cli: Callable[..., Any]) -> None:
    field_error = {"pointer": "/name", "detail": "must be lowercase letters"}
    agent.on("POST", "/v1/vms", (422, {"family": "Invalid", "code": "body-invalid", "errors": [field_error]}))
    assert run_cli("vm create Web_4 --image tiny").stderr.startswith("girginosvm: NAME: must be lowercase letters")


def test_unknown_name_error_names_list_command(agent: Any, run_cli: Callable[..., Any]) -> None:
    detail = "there is no image 'tyni'"
    field_error = {"pointer": "/image", "detail": detail}
    agent.on("POST", "/v1/vms", (404, {"code": "image-missing", "detail": detail, "errors": [field_error]}))
    assert run_cli("vm create --name a --image tyni").stderr.splitlines() == [
        "girginosvm: there is no image 'tyni' (image-missing)",
        "  hint: girginosvm image list",
    ]


def test_sign_in_error_names_token_variable(agent: Any, run_cli: Callable[..., Any]) -> None:
    body = {"family": "Unauthenticated", "code": "sign-in-needed", "detail": "who?", "hint": "open the sign-in page"}
    agent.on("GET", VM_LIST_PATH, (401, body))
    result = run_cli("vm list")
    assert result.code == 3
    assert "GIRGINOSVM_API_TOKEN" in result.stderr
    assert "sign-in page" not in result.stderr


def test_join_token_error_keeps_server_hint(agent: Any, run_cli: Callable[..., Any]) -> None:
    body = {"family": "Unauthenticated", "code": "join-token", "detail": "it was used", "hint": "make another"}
    agent.on("GET", VM_LIST_PATH, (401, body))
    result = run_cli("vm list")
    assert result.code == 3
    assert "hint: make another" in result.stderr


def test_help_of_agent_is_that_of_its_process(agent: Any) -> None:
    process = start_cli(agent, "help", "agent")
    stdout, _ = process.communicate(timeout=60)
    assert (process.returncode, stdout.startswith(b"usage: girginosvm agent")) == (0, True)


@pytest.mark.parametrize("words", [("--root", "/a", "selftest", "--help"), ("--root=/a", "help", "guard")])
def test_global_option_may_stand_before_a_command_with_options_of_its_own(agent: Any, words: tuple[str, ...]) -> None:
    process = start_cli(agent, *words)
    stdout, stderr = process.communicate(timeout=60)
    assert (process.returncode, stderr) == (0, b"")
    assert stdout.split()[2].decode() in words


def test_error_breaks_between_words_on_a_terminal_and_keeps_its_command_whole(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "60")
    command = "girginosvm cluster remove node.example.org --lost"
    detail, hint = "the node of this VM is unreachable, " * 3, f"if that host is lost for good: {command}; or wait"
    agent.on("GET", "/v1/vms/web01", (409, {"code": "node-unheard", "detail": detail, "hint": hint}))
    piped, lines = run_cli("vm show web01").stderr, run_cli("vm show web01", terminal=True).stderr.splitlines()
    assert len(piped.splitlines()) == 2
    assert max(map(len, lines)) <= 60
    assert " ".join(lines).split() == piped.split()
    assert any(command in line for line in lines)


def test_start_page_of_the_help_is_short_in_a_pipe(run_cli: Callable[..., Any]) -> None:
    lines = run_cli("--help").stdout.splitlines()
    assert len(lines) <= 50
    assert any("girginosvm help all" in line for line in lines)
