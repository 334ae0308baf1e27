"""The name of a VM stands for its newest backup, and the commands about the center say that they back up no VM."""

import json

import pytest

from girginosvm.cli.parsing import completion

LIST = "/v1/vm-backups?vm=db&limit=1000"
SHOWN = (200, {"id": "shown"})


def backup(id, day, **fields):
    return {"id": id, "vm": "1", "state": "complete", "taken_at": f"2026-05-{day:02}T02:00:00Z", **fields}


def test_name_of_a_vm_selects_its_newest_complete_backup(agent, run_cli):
    items = [
        backup("running", 9, state="running"),
        backup("damaged", 8, state="damaged"),
        backup("rehearsal", 7, other_line=True),
        backup("copy", 6, copy_of="newest"),
        backup("newest", 6),
        backup("older", 5),
    ]
    agent.on("GET", LIST, (200, {"items": items}))
    agent.on("POST", "/v1/vm-backups/newest/restore", (200, {"vm": "1"}))
    result = run_cli("vm backup restore db --name check")
    changes = [request.path for request in agent.requests if request.method == "POST"]
    assert (result.code, changes) == (0, ["/v1/vm-backups/newest/restore"])
    assert result.stderr.startswith("The newest backup of db is newest, of 2026-05-06T02:00:00Z.\n")


@pytest.mark.parametrize(
    ("items", "exit_code", "text"),
    [
        ([backup("a", 2), backup("b", 1, vm="2")], 5, "several VMs with backups have or had the name db"),
        ([backup("a", 2, state="damaged")], 4, "VM db has no complete backup"),
    ],
)
def test_name_without_one_newest_backup_changes_nothing(agent, run_cli, items, exit_code, text):
    agent.on("GET", LIST, (200, {"items": items}))
    result = run_cli("vm backup restore db --replace --yes")
    assert (result.code, [request.method for request in agent.requests]) == (exit_code, ["GET"])
    assert text in result.stderr


def test_vm_without_a_backup_is_told_from_a_mistyped_name(agent, run_cli):
    agent.on("GET", LIST, (200, {"items": []}))
    assert "has no backup" not in run_cli("vm backup show db").stderr
    agent.on("GET", "/v1/vms/db", (200, {"name": "db"}))
    result = run_cli("vm backup restore db --dry-run")
    assert (result.code, "VM db has no backup (vm-backup-missing)" in result.stderr) == (4, True)


def test_beginning_of_an_id_still_selects_that_backup(agent, run_cli):
    agent.on("GET", "/v1/vm-backups?vm=5d0c&limit=1000", (200, {"items": []}))
    agent.on("GET", "/v1/vm-backups/5d0c", SHOWN)
    agent.on("GET", "/v1/vm-backups/5d0c9a1e", SHOWN)
    assert run_cli("vm backup show 5d0c").code == run_cli("vm backup show 5d0c9a1e").code == 0
    assert len(agent.requests) == 3


def test_deletion_never_takes_the_name_of_a_vm(agent, run_cli):
    agent.on("GET", LIST, (200, {"items": [backup("a", 1)]}))
    assert run_cli("vm backup rm db --yes").code == 4
    assert [request.path for request in agent.requests] == ["/v1/vm-backups/db"]


def test_completion_offers_vms_where_they_are_accepted():
    names = {"VMs with backups": ["db"], "vm-backup": ["5d0c9a1e"]}.get
    assert completion.candidates(["vm", "backup", "restore", ""], names) == [("db", "its newest backup")]
    assert completion.candidates(["vm", "backup", "rm", ""], names) == [("5d0c9a1e", "")]


def test_backup_of_the_center_names_the_command_for_vms(agent, run_cli):
    assert "For a VM: girginosvm vm backup run dns2" in run_cli("backup run dns2").stderr
    agent.on("POST", "/v1/backups", (200, {"name": "center-1"}))
    assert "This backup has no disks of VMs" in run_cli("backup run", terminal=True).stderr


def test_only_the_name_of_a_vm_allows_an_older_backup_and_only_where_the_cluster_can_do_that(agent, run_cli):
    refusal = {"family": "Conflict", "code": "level-low", "detail": "or_older needs feature level 5"}
    agent.on("GET", LIST, (200, {"items": [backup("5d0c9a1e", 6)]}))
    agent.on("POST", "/v1/vm-backups/5d0c9a1e/restore", (409, refusal), (200, {"vm": "1"}), (200, {"vm": "1"}))
    assert [run_cli(f"vm backup restore {each}").code for each in ("db", "5d0c9a1e")] == [0, 0]
    sent = [json.loads(request.body) for request in agent.requests if request.method == "POST"]
    assert [body.get("or_older", False) for body in sent] == [True, False, False]
