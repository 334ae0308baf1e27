"""The process that a node starts in advance for the connection of a migration."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

from girginosvm.core.logger import Logger
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.channel_process import ChannelProcess, Channels


class Process:
    """Records what is done with a process."""

    def __init__(self):
        self.is_running, self.settings = True, None

    async def listen(self, settings):
        assert self.is_running
        self.settings = settings
        return 49152

    async def stop(self, *, waits=True):
        self.is_running = False


def migration(vm, target="h2"):
    return SimpleNamespace(
        vm=vm, generation=1, source="h1", target=target, port=49152, bandwidth_mib_s=0, is_offline=False
    )


def run(monkeypatch, engine, scenario):
    """Run a scenario on the source. It gets functions that run a round and open a channel, and the processes."""
    processes = []

    async def start():
        processes.append(Process())
        return processes[-1]

    async def read(fetch):
        return fetch(engine.reader)

    async def main():
        settings = SimpleNamespace(path=Path, migration_network="cluster")
        channels = Channels(SimpleNamespace(node="h1", cluster="c", settings=settings, read=read))
        async with asyncio.timeout(10), asyncio.TaskGroup() as group:
            queue = WorkQueue(group, lambda: None, Logger(level="error"))

            async def note(*rows):
                for _ in range(5):  # the end of a task starts a further round
                    channels.note_migrations(rows, queue)
                    await asyncio.sleep(0)

            await scenario(note, lambda row: channels.open(row, sockets={}, host="", snapshot_disks=()), processes)
            await note()

    monkeypatch.setattr(ChannelProcess, "start", start)
    asyncio.run(main())
    assert not any(process.is_running for process in processes)
    return processes


def test_each_migration_gets_a_process_that_was_started_before(monkeypatch, engine):
    async def scenario(note, open_channel, processes):
        rows = [migration("web"), migration("db")]
        for number, row in enumerate(rows):
            await note(*rows)
            assert len(processes) == number + 1
            async with open_channel(row):
                assert processes[number].settings.peer == "h2"
        await note(*rows)

    assert len(run(monkeypatch, engine, scenario)) == 2


def test_unused_process_ends_with_the_migration_and_a_move_of_disks_gets_none(monkeypatch, engine):
    async def scenario(note, open_channel, processes):
        await note(migration("db", target="h1"))
        assert not processes
        await note(migration("web"))

    assert len(run(monkeypatch, engine, scenario)) == 1


def test_process_that_has_ended_meanwhile_is_replaced(monkeypatch, engine):
    async def scenario(note, open_channel, processes):
        await note(migration("web"))
        processes[0].is_running = False
        async with open_channel(migration("web")) as port:
            assert port == 49152

    assert len(run(monkeypatch, engine, scenario)) == 2
