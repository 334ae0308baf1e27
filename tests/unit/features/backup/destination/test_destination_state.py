"""The state of a destination: who writes it, what several nodes make of it, how it ends, and where it shows."""

from __future__ import annotations

import asyncio
import errno
import shutil
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.backup.stores.directory import DirectoryFiles
from girginosvm.backup.stores.faults import fault_of
from girginosvm.backup.stores.files import TransferError
from girginosvm.cli.display.notes import result_notes
from girginosvm.core.backup.check_jobs import ReadSnapshot
from girginosvm.core.backup.copy_jobs import CopyArchive
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSettings, RepositorySpec
from girginosvm.core.backup.vm_jobs import ListRepositories
from girginosvm.core.errors import HostError, NoQuorum
from girginosvm.features.backup.destination import contacts
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.queries import ListDestinations, ShowDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.reports import ReportContact
from girginosvm.features.backup.destination.responses import Destination
from girginosvm.features.backup.destination.state import unreadable_destinations
from girginosvm.features.backup.policy.report import ShowBackupReport
from girginosvm.features.backup.policy.status import ListBackupStatus
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from girginosvm.features.monitoring.checklist.backup_lines import backup_lines
from girginosvm.features.monitoring.metrics.states import cluster_gauges
from tests.support.alert_watch import MINUTE_S, AlertWatch
from tests.support.destination_contacts import ContactNode, give_up_at_once
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.policy_cluster import PolicyCluster


@pytest.fixture
def node(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ContactNode:
    engine.furnish()
    give_up_at_once(monkeypatch)
    node = ContactNode(engine, tmp_path)
    node.add_share("nas")
    return node


def shown(engine: Engine, name: str = "nas") -> Destination:
    return ShowDestination(destination=name).fetch(engine.reader)


def report(engine: Engine, fault: Any, node: str = NODE, name: str = "nas") -> None:
    row = get_destination(engine.reader, name)
    engine.run(ReportContact(id=row.id, node=node, revision=row.revision, fault=fault), node=node)


def add_nodes(engine: Engine, *nodes: str) -> None:
    for each in nodes:
        engine.run(ReportNode(node=each, name=each, facts=FACTS), node=each)


async def fail_to_list(node: ContactNode) -> None:
    with pytest.raises(HostError):
        await node.run(ListRepositories(await node.spec()))


async def test_jobs_that_change_nothing_cost_one_entry_an_hour(engine: Engine, node: ContactNode) -> None:
    assert (shown(engine).state, shown(engine).answered_at) == ("unknown", None)
    entries, job = len(engine.log), ListRepositories(await node.spec())
    for _ in range(5):
        await node.run(job)
    first = shown(engine)
    assert (first.state, len(engine.log)) == ("ok", entries + 1)
    node.wait(contacts.REFRESH_MS)
    await node.run(job)
    assert shown(engine).answered_at > first.answered_at


async def test_failure_stays_with_its_time_until_the_node_has_tried_again_by_itself(
    engine: Engine, node: ContactNode, tmp_path: Path
) -> None:
    (tmp_path / "nas").rename(tmp_path / "away")
    await fail_to_list(node)
    failed = shown(engine)
    assert (failed.state, "is the share mounted?" in failed.problem) == ("unreachable", True)
    assert [await node.attempts_after(s) for s in (0, 29, 2, 31, 31, 31, 3600)] == [0, 0, 1, 1, 0, 1, 1]
    assert shown(engine).failing_since == failed.failing_since
    (tmp_path / "away").rename(tmp_path / "nas")
    assert [await node.attempts_after(contacts.MAX_RETRY_S) for _ in range(2)] == [1, 0]
    assert (shown(engine).state, shown(engine).failing_since, shown(engine).problem) == ("ok", None, "")
    assert [len(engine.event_texts(f"destination.{kind}")) for kind in ("failing", "working")] == [1, 1]


@pytest.mark.parametrize(("number", "state"), [(errno.ENOSPC, "full"), (errno.EROFS, "unwritable")])
async def test_reading_does_not_end_a_fault_of_writing(engine: Engine, node: ContactNode, number: int, state: str):
    def copy(files: Any, source: Any, target: Any, size: int) -> None:
        if size > room_bytes:
            raise OSError(number, errno.errorcode[number] if state == "full" else "Read-only file system")
        real_copy(files, source, target, size)

    spec, real_copy, room_bytes = await node.spec(), DirectoryFiles._copy, 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DirectoryFiles, "_copy", copy)
        with pytest.raises(HostError):
            await node.run(TryDestination(spec))
        await node.run(ListRepositories(spec))
        assert (shown(engine).state, unreadable_destinations(engine.reader)) == (state, [])
        if state == "full":  # room for a test file is none for a backup
            room_bytes = contacts.ROOM_BYTES - 1
            await node.run(TryDestination(spec))
        await contacts.try_again(node.context, spec.id)
        assert shown(engine).state == state
    await contacts.try_again(node.context, spec.id)
    assert shown(engine).state == "ok"


async def test_damage_and_settings_on_trial_are_no_failure(engine: Engine, node: ContactNode, tmp_path: Path) -> None:
    spec = await node.spec()
    assert not await node.run(ReadSnapshot(repository=RepositorySpec(spec, "c/vm/v", "key"), snapshot="0" * 64))
    for changes in ({"path": str(tmp_path / "typo")}, {"secrets": {"password": "wrong"}}):
        with pytest.raises(HostError):
            await node.run(ListRepositories(msgspec.structs.replace(spec, **changes)))
        shutil.rmtree(tmp_path / "nas", ignore_errors=True)
    assert shown(engine).state == "ok"


async def test_copy_blames_only_the_destination_that_has_failed(engine: Engine, node: ContactNode, tmp_path: Path):
    shutil.rmtree(node.add_share("far"))
    specs = {"source": await node.spec("far"), "target": await node.spec()}
    with pytest.raises(HostError):
        await node.run(CopyArchive(**specs, cluster="c", name="archive", scratch=str(tmp_path)))
    assert (shown(engine, "far").state, shown(engine).state) == ("unreachable", "unknown")


async def test_share_that_hangs_is_found_by_the_test_after_a_cancelled_job(
    engine: Engine, node: ContactNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.context.workers.answers |= dict.fromkeys((ListRepositories, TryDestination), lambda *_: asyncio.Event().wait())
    monkeypatch.setattr(contacts, "_TRY_TIMEOUT_S", 0)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(node.run(ListRepositories(await node.spec())), 0.01)
    assert shown(engine).state == "unknown"
    await node.attempts_after(0)
    assert (shown(engine).state, "no answer within" in shown(engine).problem) == ("unreachable", True)


async def test_answer_of_a_long_job_does_not_end_a_later_failure(engine: Engine, node: ContactNode, tmp_path: Path):
    async with node.context.workers.serve(ListRepositories(await node.spec())):
        shutil.rmtree(tmp_path / "nas")
        await fail_to_list(node)
    assert shown(engine).state == "unreachable"


async def test_failure_without_a_quorum_is_found_again_afterwards(engine: Engine, node: ContactNode, tmp_path: Path):
    async def refuse(command: Any) -> None:
        raise NoQuorum("no-leader", "there is no leader")

    shutil.rmtree(tmp_path / "nas")
    propose, node.context.propose = node.context.propose, refuse
    await fail_to_list(node)
    node.context.propose = propose
    assert (await node.attempts_after(0), shown(engine).state) == (1, "unreachable")


async def test_one_other_node_tells_a_cut_off_node_from_a_dead_server(engine, node: ContactNode, tmp_path: Path):
    add_nodes(engine, "y", "z")
    third, destination = ContactNode(engine, tmp_path / "y", "y"), shown(engine).id
    report(engine, None)
    report(engine, "unreachable", "z")
    assert (shown(engine).failing_only_on, unreadable_destinations(engine.reader)) == ([], [destination])
    assert [await each.attempts_after(0) for each in (third, node, node)] == [0, 1, 0]
    assert (shown(engine).state, shown(engine).failing_only_on) == ("unreachable", ["z"])
    assert [unreadable_destinations(engine.reader, each) for each in ("", NODE, "z")] == [[], [], [destination]]
    engine.run(ReportReachability(node="z", away=True))
    assert shown(engine).state == "ok"


def test_directory_of_each_node_has_its_own_state_and_a_new_place_has_none(engine: Engine) -> None:
    engine.furnish()
    add_nodes(engine, "z")
    destination = PolicyCluster(engine).destination
    report(engine, None)
    report(engine, "full", "z")
    assert (shown(engine).state, shown(engine).failing_only_on) == ("full", ["z"])
    engine.run(StoreDestination(id=destination, name="nas", settings=DestinationSettings(kind="local", path="/new")))
    assert shown(engine).state == "unknown"


async def test_scan_of_an_earlier_level_counts_until_a_node_has_tried(engine: Engine, node: ContactNode) -> None:

    ids = {"destination": shown(engine).id, "node": NODE}
    engine.run(ScanDestination(**ids))
    scan = engine.reader.value("SELECT created_index FROM backup_scan")
    engine.run(ReportScan(**ids, scan=scan, is_last=True, failure=Failure("destination-failed", "it is gone")))
    assert shown(engine).state == "unreachable"
    assert (await node.attempts_after(0), shown(engine).state) == (1, "ok")


@pytest.mark.parametrize(
    ("reason", "can_read", "fault"),
    [
        ("HEAD a/config: 401 Unauthorized", True, "refused"),
        ("SignatureDoesNotMatch: the signature differs", False, "refused"),
        ("ssh: handshake failed: ssh: unable to authenticate", False, "refused"),
        ("AccessDenied: Access Denied", False, "refused"),
        ("DELETE a/locks/1: 403 Forbidden", True, "unwritable"),
        ("dial tcp 192.0.2.1:443: connect: permission denied", True, "unreachable"),
        ("dial tcp 192.0.2.1:443: connect: connection refused", False, "unreachable"),
    ],
)
def test_errors_of_servers_are_told_apart(reason: str, can_read: bool, fault: str) -> None:
    assert fault_of(TransferError(reason), can_read=can_read) == fault


@pytest.mark.parametrize(("fault", "words"), [("unreachable", "does not answer"), ("full", "is full")])
async def test_every_view_says_the_same_until_it_works_again(engine: Engine, tmp_path: Path, fault: str, words: str):
    def views() -> list[str]:
        reader, (vm,) = engine.reader, ListBackupStatus(with_ok=True).fetch(engine.reader).items
        rows = msgspec.to_builtins(ListDestinations().fetch(reader))
        return [
            vm.destination_problem,
            backup_lines(reader)[0].says,
            ShowBackupReport().fetch(reader).report[0].says,
            "".join(result_notes("backup destination list", rows)),
            "".join(alert.text for alert in watch.alerts() if alert.rule == "destination-failing"),
        ]

    engine.furnish()
    cluster, watch = PolicyCluster(engine, shared=True), AlertWatch(engine, tmp_path)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    report(engine, fault)
    await watch.wait(12 * MINUTE_S, step_s=4 * MINUTE_S)
    since = shown(engine).failing_since[:16].replace("T", " ")
    assert [f"destination nas {words}, since {since} UTC" in text for text in views()] == [True] * 5
    assert [vm.state for vm in ListBackupStatus().fetch(engine.reader).items] == ["unreachable"]
    assert ListVmBackups().fetch(engine.reader).items[0].destination_fault == ("" if fault == "full" else fault)
    gauge = next(each for each in cluster_gauges(engine.reader, NODE, is_leader=True) if "destination" in each[0])
    assert gauge[2] == [({"destination": "nas", "state": fault}, 1)]
    report(engine, None)
    await watch.wait(12 * MINUTE_S, step_s=4 * MINUTE_S)
    assert [words in text for text in views()] == [False] * 5


def test_only_the_vms_of_a_cut_off_node_are_concerned(engine: Engine) -> None:
    engine.furnish()
    cluster = PolicyCluster(engine, shared=True)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    cluster.run_window()
    add_nodes(engine, "z")
    engine.run(ReportNode(node=NODE, name="h1", facts=FACTS))
    for failing, working, states in (("z", NODE, []), (NODE, "z", ["unreachable"])):
        report(engine, "unreachable", failing)
        report(engine, None, working)
        assert [vm.state for vm in ListBackupStatus().fetch(engine.reader).items] == states
        assert backup_lines(engine.reader)[0].code == "backups.some-nodes"
