"""``--filter`` of commands that change VMs."""

import sys
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.unit.cli.conftest import VM, Terminal

WEB = {**VM, "project": "default", "tags": ["test"]}


def answer_list(agent: Any, path: str, condition: str, *items: Any, limit: int = 1) -> None:
    query = {"filter": condition, "limit": limit} | ({"cursor": ""} if limit > 1 else {})
    agent.on("GET", f"{path}?{urlencode(query)}", (200, {"items": items, "next": ""}))


def answer_selection(agent: Any, text: str) -> None:
    answer_list(agent, "/v1/vms", text, WEB, limit=1000)
    agent.on("POST", "/v1/vms/default%2Fweb01/stop", (200, {"vm": "0190"}))


@pytest.mark.parametrize(
    "text",
    [
        *(",", "tags=test,", ",tags=test", "tags=test, ,name~web"),
        *("name~", "name~ ", "name~''", 'name~""', "tags=", "tags!=", "name>", "vcpu>=", "tags=test,name~"),
        *("name~-", "addresses~..."),
        *("state!=runing", "desired!=running", "desired!=stopped", "firmware!=efi", "agent!=on", "ours!=fals"),
        *("acceleration!=qemu", "STATE != 'runing'", "state=runing"),
        *("name>web10", "name<>web", "addresses>=10.0.0.9", "state>running"),
        *("vcpu>0", "vcpu>=1", "memory_mb>16", "disk_gb>-1", "created_at>2026", "created_at>=20260131"),
    ],
)
def test_condition_that_is_wider_than_it_looks_is_refused(agent: Any, run_cli: Callable[..., Any], text: str) -> None:
    answer_selection(agent, text)
    result = run_cli(["vm", "stop", "--filter", text])
    assert (result.code, agent.requests) == (2, []), result.stderr


def test_empty_one_of_two_filters_is_refused(agent: Any, run_cli: Callable[..., Any]) -> None:
    assert (run_cli(["vm", "stop", "--filter", "", "--filter", "tags=a"]).code, agent.requests) == (2, [])


@pytest.mark.parametrize("text", ["tags!=prdo", "name!=web*", "memory_mb!=8G", "id!=0190abcd", "node!=n9"])
def test_exception_that_applies_to_nothing_is_refused(agent: Any, run_cli: Callable[..., Any], text: str) -> None:
    answer_selection(agent, text)
    answer_list(agent, "/v1/vms", text.replace("!=", "="))
    answer_list(agent, "/v1/nodes", "name=n9")
    result = run_cli(["vm", "stop", "--filter", text])
    assert (result.code, "excludes no VM" in result.stderr) == (2, True), result.stderr
    assert {request.method for request in agent.requests} == {"GET"}


@pytest.mark.parametrize(
    "text",
    [
        *(
            "tags!=prod",
            "node!=n2",
            "state!=Stopped",
            "desired!=off",
            "agent!=true",
            "agent!=Yes",
            "restart_needed!=true",
            "ours=true",
            "name~web-",
        ),
        *("vcpu>1", "disk_gb>0", "memory_mb<=8192", "created_at>2026-01-31", "created_at>1769860800000"),
    ],
)
def test_clear_condition_selects(agent: Any, run_cli: Callable[..., Any], text: str) -> None:
    answer_selection(agent, text)
    answer_list(agent, "/v1/vms", "tags=prod", WEB)
    answer_list(agent, "/v1/vms", "node=n2")
    answer_list(agent, "/v1/nodes", "name=n2", {"name": "n2"})  # a node without VMs
    result = run_cli(["vm", "stop", "--filter", text])
    assert (result.code, result.stdout) == (0, "default/web01: done\n"), result.stderr


def test_deletion_needs_yes_if_the_question_cannot_be_shown(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    answer_selection(agent, "tags=test")
    monkeypatch.setattr(sys, "stdin", Terminal(""))  # and standard error goes to a file
    assert run_cli("vm delete --filter tags=test").code == 10
    assert {request.method for request in agent.requests} == {"GET"}


def test_dry_run_does_not_contradict_its_options(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM))
    result = run_cli("vm delete web01 --purge --force --dry-run")
    assert "deletes 1 disk" in result.stdout
    assert "kept" not in result.stderr
