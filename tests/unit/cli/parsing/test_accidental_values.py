"""Options that are given twice, or that are empty because a variable of a script is not set."""

import argparse
import importlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing.arguments import rule_warnings
from girginosvm.cli.parsing.command_parser import build_parser, is_selector_parameter
from tests.unit.cli.parsing.test_arguments import ALL, parse_line


def test_no_option_of_any_command_drops_one_of_two_values(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("1", "2"):
        Path(name).write_text(name)
    for command in ALL:
        for field in command["fields"]:
            if field["type"] in ("list", "bool") or field["name"] in ("filter", "memory_mb", *command["positionals"]):
                continue
            if is_selector_parameter(command, field):  # their values are joined
                continue
            flag, values = f"--{field['flag']}", field.get("choices", ["1", "2"])
            if len(values) > 1:
                with pytest.raises(CliError, match=f"^{flag} is given twice"):
                    parse_line([*command["name"].split(), f"{flag}={values[0]}", f"{flag}={values[1]}"])


@pytest.mark.parametrize(
    "line",
    [
        "vm delete --vm a --vm b",
        "vm delete a --url https://a --url https://b",
        "vm delete a --root /a --root /b",
        "vm delete a --key 1 --key 2",
        "vm delete a --why 1 --why 2",
        "vm delete a --timeout 1 --timeout 2",
        "vm list -f json -o yaml",
        "vm list -f yaml --json",
        "vm set a --vcpu 1 --cores 2",
        "vm create a --image b --start --no-start",
        "vm password a --password-file a --password-file b",
        "image upload a --file a --file b",
    ],
)
def test_two_values_of_one_option_are_refused(line: str) -> None:
    with pytest.raises(CliError, match=r"is given twice|contradict") as caught:
        parse_line(line)
    assert caught.value.exit_code == 2


def test_later_memory_size_overrides_with_a_warning(agent: Any, run_cli: Callable[..., Any]) -> None:
    result = run_cli("vm set a --memory 64 --memory 2G")
    assert agent.requests[0].json == {"memory_mb": 2048}
    assert "--memory is given twice; the last value counts" in result.stderr


def test_each_switch_of_each_command_takes_no_value() -> None:
    for command in ALL:
        parser = build_parser(command, "girginosvm", argparse.HelpFormatter, only_options=True)
        for field in (field for field in command["fields"] if field["type"] == "bool"):
            assert getattr(parser.parse_args([f"--{field['flag']}"]), field["name"]) is True, command["name"]


def test_same_value_may_be_repeated() -> None:
    assert parse_line("vm set a --memory 1G --ram 1024 --json -f json").parameters == {"memory_mb": 1024}


def test_error_does_not_show_a_secret() -> None:
    with pytest.raises(CliError) as caught:
        parse_line("vm list --token first-secret --token second-secret")
    assert "secret" not in caught.value.detail


def test_all_filters_count() -> None:
    assert parse_line("vm list --filter tags=a --filter name~b").parameters == {"filter": "tags=a,name~b"}
    assert parse_line("vm stop --filter tags=a --filter name~b").options._filter == "tags=a,name~b"


@pytest.mark.parametrize(
    "line",
    [
        "drbd recover --vm",
        "ipam repair --network",
        "ipam sync --network",
        "membership drain --node",
        "vm migrate a --target",
        "vm rebuild a --image",
        "vm clone a --name b --snapshot",
        "vm create a --image b --ssh-key",
        "net pool add --name a --node",
        "fw preset a web --confirm-within",
        "arpguard pin --bridge a --mac",
        "node install 192.0.2.1 --host-key",
        "vm delete a --url",
        "vm delete a --socket",
        "vm delete a --root",
        "vm delete a --token",
        "vm delete a --token-file",
        "vm delete a --ca",
        "vm delete a --key",
        "vm delete --vm",
        "vm password a --password-file",
        "vm list --url",
    ],
)
@pytest.mark.parametrize("value", ["", " "])
def test_empty_value_does_not_stand_for_the_default(line: str, value: str) -> None:
    with pytest.raises(CliError, match=f"^{line.split()[-1]} is empty") as caught:
        parse_line([*line.split(), value])
    assert caught.value.exit_code == 2


def test_list_of_separators_only_is_empty() -> None:
    with pytest.raises(CliError, match="--lost-node is empty"):
        parse_line("cluster recover --lost-node ,")


@pytest.mark.parametrize(
    "line",
    [
        "vm set a --iso",
        "node domain a --domain",
        "vm set a --plan",
        "vm set a --notes",
        "vm set a --tag",
        "vm set a --why",
        "fw set a --group",
        "vm create a --image b --external-id",
        "vm create a --image b --address",
        "vm create a --image b --node",
        "vm migrate a --to-pool",
        "net pool add --name a --bridge b --dns",
        "storage pool add --name a --volume-group b --thin-pool",
        "vm list --cursor",
        "vm list --filter",
    ],
)
def test_empty_value_still_means_none(line: str) -> None:
    invocation = parse_line([*line.split(), ""])
    assert all(value in ("a", "b", "", [], [""]) for value in invocation.values.values())


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("vm set a --cpu host", "--cpu"),
        ("vm set a --cpus x", "--cpus"),
        ("vm set a --ram x", "--ram"),
        ("vm list --output x", "--output"),
        ("vm delete a --yes=1", "--yes"),
        ("vm create a --start=1", "--start"),
    ],
)
def test_error_names_the_option_as_it_was_typed(line: str, option: str) -> None:
    with pytest.raises(CliError) as caught:
        parse_line(line)
    assert option in caught.value.detail.replace(":", "").split()


def test_name_of_a_processor_leads_to_its_option(run_cli: Callable[..., Any]) -> None:
    assert "--cpu-model" in run_cli("vm set a --cpu host").stderr


@pytest.mark.parametrize("module", ["agent.main", "raft_process.main", "guard_process", "selftest"])
@pytest.mark.parametrize("words", [["--root", ""], ["--root", "a", "--root", "b"]])
def test_service_refuses_an_unclear_root(module: str, words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:  # with --help, nothing starts if the root is accepted
        importlib.import_module(f"girginosvm.daemon.{module}").main([*words, "--help"])
    assert (end.value.code, "--root is" in capsys.readouterr().err) == (2, True)


def test_empty_text_in_a_rule_gets_a_warning() -> None:
    rules = ["--rule", '{"protocol": "icmp"}', "--rule", '{"protocol": "tcp", "ports": "22", "source": ""}']
    (warning,) = rule_warnings(parse_line(["fw", "set", "a", *rules]))
    assert warning.startswith("rule 2: source is empty")
