"""Changed bytes and lost files at one of two directories, with real workers on a fake host."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_center_backup import run_cli
from tests.integration.test_vm_backups import BackupNode, text
from tests.integration.test_vm_restores import assert_has, restore, write
from tests.support.repositories import change_byte, files_of

pytestmark = pytest.mark.soak


def add_far_destination(node: BackupNode) -> Path:
    (far := node.share.with_name("far")).mkdir()
    node.call_ok("POST", "/v1/backup-destinations", {"name": "far", "kind": "local", "path": str(far)})
    return far


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("damaged")
    with BackupNode(directory / "n1", directory / "share") as started:
        add_far_destination(started.set_up())
        yield started


def girginosvm(node: BackupNode, line: str) -> Any:
    result = run_cli(node, *line.split(), "--json")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def back_up(node: BackupNode, vm: str, content: str, firmware: str) -> Any:
    write(node, vm, content, firmware)
    return node.call(
        "GET", f"/v1/vm-backups/{node.finish('POST', f'/v1/vms/{vm}/backups', destination='nas')['backup']}"
    )


def largest(packs: Any) -> Path:
    return max(packs, key=lambda path: path.stat().st_size)


def states(node: BackupNode, vm: str) -> list[tuple[str, str]]:
    return sorted((each["destination"], each["state"]) for each in node.call("GET", f"/v1/vm-backups?vm={vm}")["items"])


@pytest.mark.parametrize("live", [False, True])
def test_restore_continues_with_the_copy(node: BackupNode, live: bool) -> None:
    vm = node.create_vm(name := f"web{int(live)}", firmware="uefi", tpm=True)
    backup = back_up(node, vm, content := text(3), "saved")
    girginosvm(node, f"backup copy nas --to far --vm {name}")
    pack = largest(files_of(node.share / backup["repository"], "data"))
    change_byte(pack, pack.stat().st_size // 2)
    answer = restore(node, backup, name=f"{name}-copy", live=live)
    assert (answer["ended"]["state"], states(node, vm)) == ("done", [("far", "complete"), ("nas", "damaged")])
    assert_has(node, answer["vm"], content, "saved")
    node.wait_for("/v1/alerts", lambda page: "backup-damaged" in [alert["rule"] for alert in page["items"]])


@pytest.mark.parametrize("option", ["", "--live"])
def test_name_of_a_vm_gives_the_newest_backup_that_can_be_read(node: BackupNode, option: str) -> None:
    """The two newest backups share the damaged data. A live restore notices only a lost file in time."""
    vm = node.create_vm(name := f"db{len(option)}", firmware="uefi", tpm=True)
    older = back_up(node, vm, content := text(1), "older")
    before = set(files_of(node.share / older["repository"], "data"))
    for firmware in ("middle", "newest"):
        back_up(node, vm, text(3)[::-1], firmware)
    pack = largest(set(files_of(node.share / older["repository"], "data")) - before)
    pack.unlink() if option else change_byte(pack, pack.stat().st_size // 2)
    node.finish("DELETE", f"/v1/vms/{vm}", force=True, purge=True)
    answer = girginosvm(node, f"vm backup restore {name} {option}")
    assert (answer["vm"], answer["backup"], len(answer["remarks"])) == (vm, older["id"], 2)
    assert_has(node, vm, content, "older")
    assert [state for _, state in states(node, vm)] == ["complete", "damaged", "damaged"]
    again = girginosvm(node, f"vm backup restore {name} --name {name}-copy")
    assert ["is not taken" in remark["says"] for remark in again["remarks"]] == [True]


def test_archive_of_the_center_comes_from_the_destination_where_it_is_intact(node: BackupNode) -> None:
    name = girginosvm(node, "backup run --destination nas")["name"]
    girginosvm(node, "backup copy nas --to far")
    places = sorted(node.share.parent.glob(f"*/*/center/{name}"))
    intact = places[0].read_bytes()
    assert len(places) == 2
    for damaged in places:
        damaged.write_bytes(intact[:-1])
        copy = Path(node.call("POST", f"/v1/backups/{name}/download", {})["path"])
        assert copy.read_bytes() == intact
        copy.unlink()
        damaged.write_bytes(intact)
