"""The shown names of commands, and the forms that an option selects."""

import argparse
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli import commands
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import CliCommand, CommandField, Invocation
from girginosvm.cli.main import CommandLine
from girginosvm.cli.parsing import aliases, command_parser, completion
from girginosvm.core.texts.advice import advice_for
from girginosvm.core.texts.command_names import ANY_OPTION, ONLY_FORMS, SHOWN, shown, shown_name

ALL = (*COMMANDS, *commands.LOCAL_COMMANDS)
BY_NAME = {command["name"]: command for command in ALL}
FAMILIES = commands.families(ALL)
RunCli = Callable[..., Any]


def options_of(command: CliCommand) -> dict[str, argparse.Action]:
    return command_parser.build_parser(command, "", argparse.HelpFormatter, only_options=True)._option_string_actions


def value_of(field: CommandField) -> str:
    if field.get("file") == field["flag"]:
        return "sample.yaml"
    return str(field["choices"][0]) if field.get("choices") else {"int": "1", "json": "{}"}.get(field["type"], "x1")


def both_lines(command: CliCommand) -> tuple[list[str], list[str]]:
    """Return a command line with the released name, and the same with the shown name."""
    listed, selector, option = shown(command["name"])
    released, new = command["name"].split(), listed.split()
    if selector == ANY_OPTION:
        selector = FAMILIES[listed].selectors(command)[0]
        option = selector[2:]
    for field in sorted(command["fields"], key=lambda field: field["name"] not in command["positionals"]):
        if field.get("required") or field["flag"] == option:
            flag = f"--{field['flag']}"
            words = [flag] if field["type"] == "bool" else [flag, value_of(field)]
            is_positional = field["name"] in command["positionals"]
            released += words[is_positional:]
            new += [selector, *words[1:]] if field["flag"] == option else words[is_positional:]
    return released, [*new, selector] if selector and not option else new


def common_options(invocation: Invocation) -> dict[str, Any]:
    return {name: value for name, value in vars(invocation.options).items() if name[0] == "_" and name != "_form"}


def test_released_and_shown_name_send_the_same_request(
    run_cli: RunCli, monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> None:
    """All requests of a command line follow from its invocation, which is compared here."""
    parsed: list[Invocation] = []
    monkeypatch.setattr(CommandLine, "_run_command", lambda _, invocation, *rest: parsed.append(invocation) or 0)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "sample.yaml").write_text("[]\n")
    renamed = [command for command in ALL if shown(command["name"]) != (command["name"], "", "")]
    assert len(renamed) > 200
    for command in renamed:
        parsed.clear()
        for line in both_lines(command):
            assert run_cli(line).stderr == "", line
        old, new = parsed
        assert (old.command, new.command, old.values) == (command, command, new.values)
        assert common_options(old) == common_options(new)


def test_table_names_existing_commands_and_each_shown_name_once() -> None:
    for key in SHOWN:
        assert key in BY_NAME or any(name.startswith(key.removesuffix("*")) for name in BY_NAME if "*" in key), key
    assert len({shown(name)[:2] for name in BY_NAME}) == len(BY_NAME)
    assert {name for name, family in FAMILIES.items() if family.base is None} == set(ONLY_FORMS)


def test_no_shown_name_takes_a_line_from_a_released_command() -> None:
    """A new name is not the name of another command, nor such a name followed by a word that is its argument."""
    released = {
        alias: name
        for name in BY_NAME
        for other in (name, *aliases.other_names(name))
        for alias in (other, *aliases.aliases_of(other))
    }
    for name, family in FAMILIES.items():
        if name in released:
            assert family.base, name
            assert released[name] == family.base["name"]
            continue
        words = name.split()
        starts = [released.get(" ".join(words[:count])) for count in range(1, len(words))]
        assert not any(BY_NAME[start]["positionals"] for start in starts if start), name


def test_no_selector_is_an_option_of_the_listed_command_or_of_another_form() -> None:
    for family in FAMILIES.values():
        for form in family.forms:
            selectors = set(family.selectors(form))
            for other in filter(None, [family.base, *family.forms]):
                assert other is form or selectors.isdisjoint(options_of(other)), (form["name"], other["name"])
            if not shown(form["name"]).option and shown(form["name"]).selector != ANY_OPTION:
                assert options_of(form)[selectors.pop()].dest == "_form"


def test_views_change_nothing_and_settings_destroy_nothing() -> None:
    for family in FAMILIES.values():
        verb = family.name.split()[-1]
        for form in family.forms:
            assert verb not in ("list", "show", "status") or form["kind"] == "query", form["name"]
            assert verb != "set" or not form.get("destructive"), form["name"]


def test_forms_of_one_set_are_sent_in_order_with_their_own_keys(run_cli: RunCli, agent: Any) -> None:
    names = ("node domain", "node overcommit")
    for name in names:
        agent.on(BY_NAME[name]["method"], BY_NAME[name]["path"].replace("{node}", "n1"), (200, {}))
    assert run_cli("node set --overcommit 150 n1 --domain=rack1 --key k1 --why test").code == 0
    assert [request.json for request in agent.requests] == [{"domain": "rack1"}, {"percent": 150}]
    assert [request.headers["Idempotency-Key"].strip('"') for request in agent.requests] == [
        "k1/node%20domain",
        "k1/node%20overcommit",
    ]


def test_vm_is_renamed_after_its_other_changes(run_cli: RunCli, agent: Any) -> None:
    for name in ("vm set", "vm order rm"):
        agent.on(BY_NAME[name]["method"], BY_NAME[name]["path"].replace("{vm}", "web"), (200, {}))
    assert run_cli("vm set web --name shop --no-order").code == 0
    assert [request.path.rpartition("/")[2] for request in agent.requests] == ["order", "settings"]


def test_failure_of_a_later_form_says_that_the_earlier_ones_were_applied(run_cli: RunCli, agent: Any) -> None:
    agent.on("POST", BY_NAME["node domain"]["path"].replace("{node}", "n1"), (200, {}))
    result = run_cli("node set n1 --domain rack1 --overcommit 150")
    assert result.code != 0
    assert "the changes before this one were made" in result.stderr


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("node set n1 --domain rack1 --overcommit much", "invalid value for --overcommit"),
        ("node set n1", "node set needs one of these options"),
        ("user set ada --enabled --no-enabled", "--enabled and --no-enabled contradict each other"),
        ("node show n1 --cpu --log", "--cpu and --log cannot be combined"),
        ("fw set web --allow-api --default-in drop", "--allow-api and --default-in cannot be combined"),
    ],
)
def test_wrong_line_sends_nothing(run_cli: RunCli, agent: Any, line: str, reason: str) -> None:
    result = run_cli(line)
    assert (result.code, agent.requests) == (2, [])
    assert reason in result.stderr


def test_selector_after_two_dashes_is_an_argument() -> None:
    assert commands.match_command(ALL, ["node", "show", "--", "--cpu"])[0] == BY_NAME["node show"]


def test_help_and_completion_show_the_forms(run_cli: RunCli, capsys: pytest.CaptureFixture[str]) -> None:
    run_cli("user set --help")
    assert "girginosvm user set USER... --no-enabled" in capsys.readouterr().out

    def offered(line: str) -> list[str]:
        return [word for word, _ in completion.candidates(line.split(" "), lambda resource: [f"a-{resource}"])]

    assert offered("user set ada --no-en") == ["--no-enabled"]
    assert offered("node set ") == ["a-member"]
    assert offered("vm show web --availability --mo") == ["--month"]
    assert offered("vm create --anti") == []
    assert offered("vm placement rule l") == ["list"]


def test_advice_knows_who_may_run_a_form() -> None:
    closed = {"vm show": [], "vm traffic": None, "ha prepare": []}
    assert advice_for(f"girginosvm {shown_name('vm traffic')} web", closed) == "ask an administrator"
    for text in ("girginosvm vm show web", "girginosvm ha protect web"):
        assert advice_for(text, closed) == text


def test_terminal_asks_before_a_suspension(run_cli: RunCli, agent: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    agent.on("POST", "/v1/vms/web/suspend", (200, {}))
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("sys.stdin.readline", lambda: "n\n")
    result = run_cli("vm suspend web", terminal=True)
    assert "Shut down web, and refuse every start" in result.stderr
    assert agent.requests == []
    assert run_cli("vm suspend web").code == 0


def test_only_a_terminal_gets_incident_and_checklist_below_the_status(run_cli: RunCli, agent: Any) -> None:
    agent.on("GET", "/v1/membership", (200, {"leader": "h1"}))
    agent.on("GET", "/v1/incident?limit=1", (200, {"state": "active", "says": "h3 is unreachable"}))
    agent.on("GET", "/v1/checklist", (200, {"checklist": [{"name": "alerts", "state": "open"}]}))
    assert (run_cli("status").stderr, len(agent.requests)) == ("", 1)
    notes = run_cli("status", terminal=True).stderr
    assert "Incident: h3 is unreachable." in notes
    assert "Open in the checklist: alerts." in notes
