"""How long a node keeps backups open, and how names and answers are passed on."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
from hypothesis import given, strategies

from girginosvm.backup.guest_files import libguestfs
from girginosvm.core.access import Role, is_allowed
from girginosvm.core.backup.guest_files import Data, Question, ServeGuestFiles, escape_name, frame, unescape_name
from girginosvm.core.errors import HostError, Problem, Unavailable
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.check.reports import BeginCheckStage
from girginosvm.features.backup.files import open_backups, requests
from girginosvm.features.backup.files.handlers import read_messages
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup
from girginosvm.features.backup.vm_backup.records import get_backup
from tests.support.feature_engine import NODE
from tests.unit.features.backup.check.test_backup_checks import Cluster


class Node(Cluster):
    """Its workers start when ``may_start`` is set, and answer each question with their snapshot."""

    def __init__(self, root):
        super().__init__(root)
        self.context.settings.runtime_path().mkdir(parents=True, exist_ok=True)
        self.may_start, self.failure, self.servers = asyncio.Event(), None, []
        self.may_start.set()
        self.context.workers.answers[ServeGuestFiles] = self._serve

    async def _serve(self, job, _progress):
        async def answer(reader, writer):
            await reader.read(1000)
            writer.write(job.snapshot.encode())
            writer.close()

        await self.may_start.wait()
        if self.failure:
            raise self.failure
        self.servers.append(await asyncio.start_unix_server(answer, job.socket))

    def ask(self, backup):
        return open_backups.ask_worker(self.context, get_backup(self.engine.reader, backup), Question())

    async def answer(self, backup):
        try:
            async with self.ask(backup) as chunks:
                return (await anext(chunks)).decode()
        except Problem as problem:
            return problem.code

    def workers(self):
        return list(open_backups._PLACES[self.context].values())

    async def closed(self):
        """Return the first backup that is closed."""
        await asyncio.wait([each.task for each in self.workers()], timeout=30, return_when=asyncio.FIRST_COMPLETED)
        return [each.backup.id for each in self.workers() if each.task.done()]

    def let_pass(self, seconds):
        for each in self.workers():
            each.used_ms -= 1000 * seconds


@pytest.fixture
async def node(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(open_backups, "_POLL_S", 0.01)
    with contextlib.closing((made := Node(tmp_path_factory.mktemp("f"))).engine):
        yield made
        for each in made.workers():
            each.close()
        await asyncio.gather(*(each.task for each in made.workers()), return_exceptions=True)
        for server in made.servers:
            server.close()


async def test_a_slow_start_continues_after_its_request_and_serves_later_ones(node, monkeypatch):
    backup = node.back_up()
    node.may_start.clear()
    with monkeypatch.context() as patch:
        patch.setattr(open_backups, "WAIT_S", 0.01)
        assert await node.answer(backup) == "backup-opening"
    node.may_start.set()
    assert [await node.answer(backup), await node.answer(backup)] == [backup, backup]
    assert len(node.context.workers.jobs) == 1
    node.let_pass(open_backups.IDLE_S)
    assert await node.closed() == [backup]


async def test_a_backup_stays_open_after_a_slow_read_and_closes_with_the_agent(node, monkeypatch):
    backup = node.back_up()
    assert await node.answer(backup) == backup
    errors = [RuntimeError("cannot schedule new futures after shutdown"), Unavailable("read-slow", "too slow")]

    async def read(_fetch):
        raise errors.pop()

    monkeypatch.setattr(node.context, "read", read)
    assert await node.closed() == [backup]
    assert (errors, node.workers()[0].task.cancelled()) == ([], True)


async def test_a_failure_is_reported_once_and_the_next_request_tries_again(node):
    backup, node.failure = node.back_up(), HostError("program-missing", "no restic")
    assert await node.answer(backup) == "program-missing"
    node.failure = None
    assert await node.answer(backup) == backup


async def test_a_third_backup_takes_the_place_of_one_that_is_not_being_read(node):
    first, second, third = (node.back_up() for _ in range(3))
    async with node.ask(first):
        assert [await node.answer(second), await node.answer(third)] == [second, "backup-opening"]
        assert not any(each.is_closing for each in node.workers())
        node.let_pass(open_backups.DISPLACE_S + 1)
        assert await node.answer(third) == "backup-opening"
        assert await node.closed() == [second]
        assert await node.answer(third) == third


@pytest.mark.parametrize("work", ["deletion", "repair"])
async def test_a_download_gives_way(node, work):
    backup = node.back_up()
    async with node.ask(backup):
        if work == "deletion":
            node.run(RemoveVmBackup(backup=backup))
        else:
            check = node.run(VerifyVmBackup(backup=backup))["operation"]
            for stage in ("reading", "repairing"):
                node.run(BeginCheckStage(check=check, node=NODE, stage=stage))
        assert await node.closed() == [backup]


async def test_a_backup_that_is_not_being_read_gives_way_to_a_prune(node):
    backup, other = node.back_up(), node.back_up()
    await node.answer(backup)
    node.run(RemoveVmBackup(backup=other))
    assert await node.closed() == [backup]


@given(strategies.binary() | strategies.text("\\x41é\n\u202e").map(str.encode))
def test_every_name_has_a_printable_text_that_leads_back_to_it(name):
    assert escape_name(name).isprintable()
    assert unescape_name(escape_name(name)) == name


@pytest.mark.parametrize("missing", [0, 1])
async def test_an_answer_without_its_end_is_an_error(missing):
    async def chunks():
        data = frame(Data(b"a")) * 2
        for byte in data[: len(data) - missing]:
            yield bytes([byte])

    messages = read_messages(chunks())
    assert [await anext(messages) for _ in range(2 - missing)] == [Data(b"a")] * (2 - missing)
    with pytest.raises(HostError, match="closed while it was read"):
        await anext(messages)


def test_viewers_read_no_files_and_no_user_gets_around_the_event():
    kinds = requests.ListBackupFiles, requests.DownloadBackupFile, requests.RelayBackupFiles
    roles = [{role for role in Role if is_allowed(role, kind.action.permission)} for kind in kinds]
    assert roles == [{Role.ADMIN, Role.OPERATOR}, {Role.ADMIN, Role.OPERATOR}, set()]


def test_a_missing_library_is_refused_with_its_package(monkeypatch):
    monkeypatch.setattr(libguestfs, "_LIBRARY", "libmissing.so.0")
    with pytest.raises(HostError) as refused:
        libguestfs.Guestfs()
    assert (refused.value.code, "apt install libguestfs" in refused.value.hint) == ("program-missing", True)
