"""Output as table, JSON, YAML and CSV."""

import csv
import io
import json
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as some

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.display import output

text = some.text(some.characters(codec="utf-8"), max_size=20)
scalars = some.none() | some.booleans() | some.integers() | text
values = some.recursive(
    scalars,
    lambda inner: some.lists(inner, max_size=3) | some.dictionaries(text, inner, max_size=3),
    max_leaves=8,
)


def format_output(value: Any, form: str, **more: Any) -> str:
    out = io.StringIO()
    output.write(value, form, out, **more)
    return out.getvalue()


@settings(deadline=None)  # a busy host is slow
@given(some.dictionaries(text.filter(lambda name: name != "items"), values, max_size=4))
def test_yaml_round_trip(value: Any) -> None:
    assert yaml.safe_load(format_output(value, "yaml")) == value


def test_yaml_quotes_ambiguous_text() -> None:
    value = {
        "a": "no",
        "b": "1e3",
        "c": "",
        "d": "x: y",
        "e": "~",
        "f": "2026-11-25",
        "g": "- a",
        "h": "0x10",
        "i": "null",
    }
    assert yaml.safe_load(format_output(value, "yaml")) == value


@settings(deadline=None)
@given(values)
def test_json_on_terminal_has_no_control_characters(value: Any) -> None:
    formatted = format_output({"a": value}, "json", terminal=True)
    assert json.loads(formatted) == {"a": value}
    assert output.escape_control_characters(formatted.replace("\n", "")) == formatted.replace("\n", "")


def test_csv_escapes_formulas() -> None:
    rows = {"items": [{"name": '=HYPERLINK("x")', "n": -3}, {"name": " +1", "n": 4}, {"name": "a,b", "n": None}]}
    read = list(csv.reader(io.StringIO(format_output(rows, "csv"))))
    assert read == [["name", "n"], ['\'=HYPERLINK("x")', "-3"], ["' +1", "4"], ["a,b", ""]]


def test_nested_rows_are_tables() -> None:
    value = {"name": "web01", "memory_mb": 1536, "tags": ["a", "b"], "disks": [{"name": "vda", "size_bytes": 1024}]}
    assert format_output(value, "table").splitlines() == [
        "NAME    web01",
        "MEMORY  1.5 GiB",
        "TAGS    a, b",
        "",
        "DISKS",
        "NAME  SIZE",
        "vda   1 KiB",
    ]


def test_empty_list_prints_no_rows() -> None:
    assert format_output({"items": []}, "json") == "[]\n"
    assert format_output({"items": []}, "table") == ""


def test_table_has_only_selected_columns() -> None:
    rows = {"items": [{"name": "a", "state": "running", "id": "1"}]}
    assert format_output(rows, "table", columns=["state", "name"]).splitlines() == ["STATE    NAME", "running  a"]


def test_empty_fields_and_extra_columns_are_left_out() -> None:
    operation = {"id": "op1", "kind": "vm.create", "noun": "vm", "subject_id": "0190", "state": "done", "problem": None}
    vm = {
        "name": "web01",
        "agent": False,
        "vcpu": 0,
        "tags": [],
        "notes": "",
        "problem": None,
        "operations": [operation],
    }
    assert format_output(vm, "table").split() == [
        "NAME",
        "web01",
        "AGENT",
        "no",
        "VCPU",
        "0",
        "OPERATIONS",
        "KIND",
        "STATE",
        "PROBLEM",
        "ID",
        "vm.create",
        "done",
        "op1",
    ]
    assert json.loads(format_output(vm, "json")) == vm


def test_state_on_unreachable_node_is_marked_in_tables_only() -> None:
    vms = {
        "items": [{"name": "a", "state": "running", "heard": False}, {"name": "b", "state": "running", "heard": True}]
    }
    assert format_output(vms, "table", columns=("name", "state")) == ("NAME  STATE\na     was running\nb     running\n")
    assert "was running" in format_output(vms["items"][0], "table")
    assert (
        format_output(vms, "csv", columns=("name", "state", "heard"))
        == "name,state,heard\na,running,false\nb,running,true\n"
    )
    assert json.loads(format_output(vms, "json")) == vms["items"]


def test_table_shows_silent_node_as_unreachable() -> None:
    rows = {
        "items": [
            {"name": "h1", "state": "ready", "heard": True, "seen_at": "2026-01-01T00:00:00.000Z"},
            {"name": "h2", "state": "silent", "heard": False, "seen_at": "2026-01-01T00:00:00.000Z"},
        ]
    }
    assert format_output(rows, "table", columns=("state", "seen_at")) == (
        "STATE        SEEN AT\nready        now\nunreachable  2026-01-01T00:00:00.000Z\n"
    )
    assert json.loads(format_output(rows, "json")) == rows["items"]  # for scripts


def test_table_shows_message_text_and_json_its_parts() -> None:
    value = {"says": "n1 leads", "code": "quorum.leads", "values": {"leader": "n1"}, "voters": 3}
    assert "quorum.leads" not in format_output(value, "table")
    assert "leader=" not in format_output(value, "table")
    assert "n1 leads" in format_output(value, "table")
    assert json.loads(format_output(value, "json")) == value
    assert "CODE" in format_output({"code": "x", "title": "y"}, "table")
    step = {"step": "bridge br0 is not ready", "step_said": {"code": "step.bridge", "values": {"bridge": "br0"}}}
    assert format_output(step, "table").split() == ["STEP", *step["step"].split()]
    assert json.loads(format_output(step, "json")) == step


def test_placement_reasons_are_shown_as_texts() -> None:
    reasons = [
        {"node": "h1", "text": "is the best of 2 that can take it", "word": "best", "values": {"of": 2}},
        {"node": "h2", "text": "is in maintenance", "word": "maintenance", "values": {}},
    ]
    out = io.StringIO()
    output.write({"name": "db2", "placement": {"node": "h1", "generation": 1, "reasons": reasons}}, "table", out)
    assert out.getvalue().splitlines() == [
        "NAME  db2",
        "",
        "PLACEMENT",
        "NODE  TEXT",
        "h1    is the best of 2 that can take it",
        "h2    is in maintenance",
    ]


def test_texts_with_commas_have_a_line_each() -> None:
    out = io.StringIO()
    output.write({"problems": ["not reached: h2, h3", "it goes on by itself"], "names": ["a", "b"]}, "table", out)
    assert out.getvalue() == "PROBLEMS  not reached: h2, h3\n          it goes on by itself\nNAMES     a, b\n"


def test_error_in_table_is_its_detail() -> None:
    out = io.StringIO()
    rows = [{"kind": "vm.stop", "problem": {"code": "overtaken", "detail": "a newer order took its place"}}]
    output.write({"items": rows}, "table", out, columns=["kind", "problem"])
    assert out.getvalue().splitlines()[1].split("  ") == ["vm.stop", "a newer order took its place"]
    assert "problem" in output.COLUMNS["operation list"]


def test_error_in_table_lacks_code_and_values_of_its_texts() -> None:
    out, said = io.StringIO(), {"code": "cancelled by {user}", "values": {"user": "root"}}
    problem = {"code": "cancelled", "detail": "cancelled by root", "detail_said": said, "hint_said": None}
    output.write({"items": [{"problem": problem}]}, "table", out, columns=["problem"])
    assert out.getvalue().splitlines() == ["PROBLEM", "cancelled by root"]


def test_deletion_is_named_like_its_command_in_tables() -> None:
    rows = {"items": [{"kind": "vm.destroy"}]}
    assert format_output(rows, "table", columns=("kind",)) == "KIND\nvm.delete\n"
    assert "vm.destroy" in format_output(rows, "csv", columns=("kind",))


def test_vm_that_is_being_deleted_is_shown_as_such_in_tables() -> None:
    waiting = {"request": "destroy", "waits_for": "h1"}
    rows = [
        {"name": "a", "state": "running", "heard": False, "pending": waiting},
        {"name": "b", "state": "destroying", "heard": True, "pending": {**waiting, "waits_for": ""}},
        {"name": "c", "state": "running", "heard": False, "pending": {**waiting, "request": "start"}},
    ]
    table = format_output({"items": rows}, "table", columns=("name", "state"))
    assert [line.split(None, 1)[1] for line in table.splitlines()[1:]] == [
        "deleting when h1 is back",
        "deleting",
        "was running",
    ]
    assert json.loads(format_output({"items": rows}, "json")) == rows


def test_state_on_unreachable_node_is_marked_in_nested_rows() -> None:
    out = io.StringIO()
    machines = [{"name": "db2", "state": "running", "heard": False}, {"name": "x1", "state": "stopped", "heard": True}]
    output.write({"name": "h1", "machines": machines}, "table", out)
    assert [line.split(None, 1) for line in out.getvalue().splitlines()[3:]] == [
        ["NAME", "STATE"],
        ["db2", "was running"],
        ["x1", "stopped"],
    ]


def test_csv_joins_list_values() -> None:
    rows = [
        {"addresses": ["192.0.2.1", "192.0.2.2"], "problem": {"code": "pool-full", "detail": "no space"}, "tags": []},
        {"addresses": ["192.0.2.3"], "problem": None, "tags": ["a b", "c"]},
    ]
    assert format_output({"items": rows}, "csv").splitlines() == [
        "addresses,problem,tags",
        "192.0.2.1 192.0.2.2,code=pool-full detail=no space,",
        "192.0.2.3,,a b; c",
    ]


@pytest.mark.parametrize("form", ["json", "yaml", "csv", "table"])
@pytest.mark.parametrize("encoding", ["ascii", "iso-8859-1"])
def test_output_is_valid_in_every_encoding(form: str, encoding: str) -> None:
    out = io.TextIOWrapper(io.BytesIO(), encoding=encoding, errors="backslashreplace")
    notes = "Müşteri 客户 🙂"
    output.write({"items": [{"notes": notes}]}, form, out, columns=["notes"])
    out.seek(0)
    text = out.read()
    assert "\\u015fteri" in text.replace("\\u015F", "\\u015f")  # neither encoding has the letter ş
    if form == "json":
        assert json.loads(text) == [{"notes": notes}]
    if form == "yaml":
        assert yaml.safe_load(text) == [{"notes": notes}]


def test_every_list_command_has_default_columns() -> None:
    lists = {command["name"] for command in COMMANDS if command.get("paged")}
    lists |= {"installation list", "node evacuation", "node numa", "operation results", "schedule list"}
    lists |= {"customer quota", "module list", "quota set", "quota show", "backup site list", "backup site status"}
    lists |= {"net test", "node disks", "cluster encryption status", "vm device list", "safeguard list"}
    lists |= {"alert rule list", "backup list", "image mirror list", "node network", "vm address list", "vm local"}
    lists |= {"quota default set", "quota default show", "image distribution list", "ssh-key list", "user passkey list"}
    lists |= {"storage lun list"}
    assert lists | {"cpu-model list", "ha outages", "vm disk list", "vm snapshot list", "vm top"} == set(output.COLUMNS)
