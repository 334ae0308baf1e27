"""One run of the Raft process, as a single node or as a member of a cluster."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from girginosvm import __version__
from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import HostError
from girginosvm.core.log_entries import ApplyHalted
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.system import path_checks, start_failure
from girginosvm.daemon import seen_entry, service_manager
from girginosvm.daemon.cluster import identity
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.raft_process import recovery, restore
from girginosvm.daemon.raft_process.comparison import DatabaseComparer
from girginosvm.daemon.raft_process.leadership import LeadershipMonitor, hand_over_before_stop
from girginosvm.daemon.raft_process.upgrade import UpgradeManager
from girginosvm.features.registry import REGISTRY
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.snapshot_files import SnapshotFiles
from girginosvm.raft.cluster_node import ClusterNode
from girginosvm.raft.conf_state import ConfState, initial_conf_state
from girginosvm.raft.ipc.protocol import Restart
from girginosvm.raft.ipc.server import start_server
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import SEGMENT_SUFFIX
from girginosvm.raft.log.raft_log import conf_state_of
from girginosvm.raft.single_node import SingleNode
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport
from girginosvm.state.sqlite import quarantine
from girginosvm.state.state_machine import SqliteStateMachine, open_state_machine

_RESTART_DELAY_S: Final = 0.1  # so that the agent gets its response first
_CERTIFICATE_CHECK_INTERVAL_S: Final = 1.0


class RaftInstance:
    """The journal, the state machine and the Raft node. A restart request of the agent ends it.

    ``cluster_address`` is the address at which other members may connect, once a node is about to join. The members of
    an existing cluster are in the journal, or for a node that has just joined in the file ``raft/roster``.
    """

    def __init__(self, config: Settings, log: Logger, *, cluster_address: str) -> None:
        self._config = config
        self._log = log
        self._clock, self._random_source = SystemClock(), SystemRandomSource()
        self._directory = config.path("raft")
        disk = _open_journal_disk(config)
        database = config.path("db", "state.db")
        self._identity = self._load_identity(disk, database)
        self.member = self._identity.member
        self._state_machine = self._open_state_machine(disk, database)
        snapshots = config.path("raft", "snapshots")
        files = SnapshotFiles(DirectoryDisk(snapshots), snapshots, self._state_machine)
        journal = self._open_journal(disk, files)
        conf_state = self._load_conf_state(journal)
        self._recovery = recovery.load_plan(self._directory, self.member)
        if self._recovery is not None:
            log_time_ms = self._state_machine.last_timestamp_ms()
            conf_state = recovery.rewrite_journal(journal, conf_state, self._recovery, log, log_time_ms=log_time_ms)
        # Not the number of members: a node that was removed from a cluster of two only knows the other one. Alone, it
        # would accept writes that no cluster ever gets.
        has_peers = bool(conf_state.member_ids - {self.member})
        self._check_state(journal, has_peers=has_peers)
        self.raft: SingleNode | ClusterNode
        if cluster_address or has_peers:
            conf_state = identity.load_initial_conf_state(self._directory / "roster") or initial_conf_state(
                {self.member: cluster_address}, {self.member}
            )
            self._repeat_seen_entries(journal, files)
            self.raft = self._open_cluster_node(journal, files, conf_state)
        else:
            files.close()
            self.raft = SingleNode(
                journal,
                self._state_machine,
                self._clock,
                log,
                node=self.member,
                compact_after_entries=config.journal_compact_entries,
            )
        self._upgrade = UpgradeManager(
            self.raft, self._state_machine, database, self.member, self._clock, self._random_source, log
        )
        self._comparer = DatabaseComparer(
            self._state_machine,
            database,
            self.member,
            self._clock,
            log,
            status=self.raft.status,
            propose=self._upgrade.propose_command,
        )

    async def run(self, stop: asyncio.Event) -> Restart | None:
        """Run until ``stop`` is set or the agent requests a restart. Returns that request."""
        restart_requested: asyncio.Future[Restart] = asyncio.get_running_loop().create_future()

        def on_restart(request: Restart) -> None:
            if request.mode == "open" and isinstance(self.raft, ClusterNode):
                return  # the port is open already
            if request.mode == "recover" and request.recovery is not None:
                recovery.save_plan(
                    self._directory, self.raft.status(), request.recovery, self._clock, self._random_source
                )
            if not restart_requested.done():
                restart_requested.set_result(request)

        await self.raft.start()
        is_single = isinstance(self.raft, SingleNode)
        if is_single:
            await self._record_recovery()
            await self._complete_restore()
            await self._upgrade.run_before_start()
        server, tasks = await self._serve(on_restart)
        start_failure.clear(self._config.runtime_path(), "raft")
        self._log.info(
            "raft.up", member=self.member, applied_index=self._state_machine.applied_index(), alone=is_single
        )
        service_manager.report_ready()
        stopped = asyncio.create_task(stop.wait())
        await asyncio.wait((stopped, restart_requested), return_when=asyncio.FIRST_COMPLETED)
        for task in (stopped, *tasks):
            task.cancel()
        if restart_requested.done():
            await asyncio.sleep(_RESTART_DELAY_S)
        elif isinstance(self.raft, ClusterNode):
            await hand_over_before_stop(self.raft, self._clock, self._log)
        server.close()
        await self.raft.stop()
        self._comparer.close()
        self._upgrade.close()
        self._state_machine.close()
        return restart_requested.result() if restart_requested.done() and not stop.is_set() else None

    async def _serve(
        self, on_restart: Callable[[Restart], None]
    ) -> tuple[asyncio.AbstractServer, list[asyncio.Task[None]]]:
        """Start the server for the agent, and the background tasks."""
        tasks = [asyncio.create_task(self._upgrade.run())]
        on_request: Callable[[], None] = _ignore_request
        set_election_rank: Callable[[int], None] = _ignore_rank
        if isinstance(self.raft, ClusterNode):
            leadership = LeadershipMonitor(self.raft, self._clock, self._log)
            tasks.append(asyncio.create_task(leadership.run()))
            tasks.append(asyncio.create_task(self._comparer.run()))
            tasks.append(asyncio.create_task(self._watch_certificates(self.raft)))
            on_request, set_election_rank = leadership.agent_seen, leadership.set_election_rank
        server = await start_server(
            self._config.runtime_path("raft.sock"),
            self.raft,
            release=__version__,
            member=self.member,
            logger=self._log,
            on_restart=on_restart,
            on_request=on_request,
            set_election_rank=set_election_rank,
        )
        return server, tasks

    async def _watch_certificates(self, raft: ClusterNode) -> None:
        """Use new certificates, which the agent writes, for new connections."""
        used_versions = _file_versions(self._tls_files)
        while True:
            await asyncio.sleep(_CERTIFICATE_CHECK_INTERVAL_S)
            versions = _file_versions(self._tls_files)
            if versions != used_versions:
                try:
                    raft.reload_certificates(self._tls_files)
                except (OSError, ValueError) as error:  # one of the two files is not replaced yet: try again
                    self._log.warning("raft.certificate-unreadable", fault=str(error))
                else:
                    used_versions = versions
                    self._log.info("raft.certificate-renewed")

    async def _record_recovery(self) -> None:
        """After a forced recovery, record in the event history which members were lost and why.

        This is the first entry of the recovered cluster. Nothing else may be written before it.
        """
        if self._recovery is not None:
            await recovery.record_event(
                self._directory,
                self._recovery,
                self.raft.propose,
                self._clock,
                self._random_source,
                log_time_ms=self._state_machine.last_timestamp_ms(),
            )
            self._log.warning("raft.recovered", without=[member.name for member in self._recovery.lost_members])

    async def _complete_restore(self) -> None:
        """After a restore, take the VMs and the old members out of the database, before the agent can read it."""

        async def raise_level() -> int:
            await self._upgrade.run_before_start()
            return self._state_machine.active_level

        plan = restore.load_plan(self._directory)
        if plan is not None:
            await self._upgrade.update_schema()
            level = self._state_machine.active_level
            await restore.complete_restore(
                self._directory,
                plan,
                self.raft.propose,
                self._upgrade.new_request_id,
                level=level,
                raise_level=raise_level,
            )
            self._log.warning("raft.restored", backup=plan.entry.backup)

    # Opening the files

    def _load_identity(self, disk: DirectoryDisk, database: Path) -> NodeIdentity:
        """Load the node's identity, or create one at the first start.

        Raises HostError if the identity or the journal is missing although the node has data: with a new identity or an
        empty journal it could break promises that it made to the cluster.
        """
        path = self._config.path("raft", "member.json")
        has_journal = any(name.endswith(SEGMENT_SUFFIX) for name in disk.list_files())
        if (path_checks.exists(database) or has_journal) and not path_checks.exists(path):
            data = database if path_checks.exists(database) else self._config.path("raft", "journal")
            raise HostError("identity-broken", f"{path} is missing, and {data} belongs to the node ID in it")
        node_identity = identity.load_or_create(path, self._clock, self._random_source)
        identity.require_journal(self._directory, journal_exists=has_journal)
        return node_identity

    def _open_state_machine(self, disk: DirectoryDisk, database: Path) -> SqliteStateMachine:
        """Open the state machine.

        A damaged database is set aside if its content can be restored: from other members, or from a complete journal.
        """

        def open_database() -> SqliteStateMachine:
            return open_state_machine(
                database, REGISTRY, self._log, incarnation=self._identity.cluster, node=self._identity.member
            )

        try:
            return open_database()
        except HostError as error:
            if error.code != "database-damaged":
                raise
            journal = Journal(disk, segment_bytes=self._config.journal_segment_bytes)
            is_complete = journal.base_entry_id.index == 0 and journal.last_index > 0
            if not is_complete and not self._load_conf_state(journal).member_ids - {self.member}:
                raise
            detail = error.detail
        self._log.warning("raft.database-set-aside", detail=detail, file=str(quarantine(database)))
        return open_database()

    def _open_journal(self, disk: DirectoryDisk, files: SnapshotFiles) -> Journal:
        journal = files.open_journal(disk, segment_bytes=self._config.journal_segment_bytes)
        identity.mark_journal_created(self._directory, journal)
        if files.halt_reason:
            self._log.error("raft.halted", reason=files.halt_reason)
        if journal.truncated_bytes:
            self._log.warning("journal.torn-end-cut", bytes=journal.truncated_bytes)
        return journal

    def _check_state(self, journal: Journal, *, has_peers: bool) -> None:
        """Check that the journal continues where the database ends.

        Missing entries can be fetched from other members. Without any, this raises HostError. It closes the database
        first: a user who restores the file must not find leftovers of another one beside it.
        """
        applied_index = self._state_machine.applied_index()
        if has_peers and applied_index < journal.base_entry_id.index:
            self._log.warning(
                "raft.database-lost", applied_index=applied_index, journal_begins=journal.base_entry_id.index + 1
            )
        elif not has_peers:
            try:
                journal.check_no_gap(applied_index)
            except HostError:
                self._state_machine.close()
                raise

    def _repeat_seen_entries(self, journal: Journal, files: SnapshotFiles) -> None:
        """Apply the entries that the agent has acted on, if a power failure has taken them from the database."""
        seen = seen_entry.read_position(self._directory / seen_entry.FILE_NAME, self.member)
        lost = seen_entry.entries_to_repeat(seen, journal.recovered_entries, self._state_machine.applied_index())
        if not lost or files.halt_reason:
            return
        self._log.info("raft.entries-repeated", first=lost[0].index, last=lost[-1].index)
        try:
            for entry in lost:
                self._state_machine.apply(entry)
        except ApplyHalted as error:
            files.halt_reason = str(error)
            self._log.error("raft.halted", reason=files.halt_reason)

    def _load_conf_state(self, journal: Journal) -> ConfState:
        return conf_state_of(journal) or identity.load_initial_conf_state(self._directory / "roster") or ConfState(())

    def _open_cluster_node(self, journal: Journal, files: SnapshotFiles, conf_state: ConfState) -> ClusterNode:
        config, pki = self._config, self._config.path("pki")
        self._tls_files = TlsFiles(pki / "ca.crt", pki / "server.pem", self._identity.cluster)
        try:
            self._tls_files.create_context(server=True)
        except OSError as error:
            paths = (self._tls_files.ca, self._tls_files.certificate_and_key)
            missing = [path.name for path in paths if not path_checks.exists(path)]
            reason = f"{', '.join(missing)} is missing" if missing else str(error)
            raise HostError(
                "pki-damaged",
                f"the certificates in {pki} cannot be used: {reason}",
                hint="restore the directory from a backup: girginosvm explain pki-damaged",
            ) from error
        try:
            transport = TlsTransport(self.member, Address(config.bind, config.raft_port), self._tls_files, self._log)
        except OSError as error:
            raise HostError(
                "raft-port",
                f"cannot listen on {config.bind}:{config.raft_port} for other nodes: {error}",
                hint=f"to see which program uses the port: ss -ltnp 'sport = :{config.raft_port}'. Stop it, or change "
                "the settings raft_port and bind",
            ) from error
        return ClusterNode(
            journal,
            files,
            self._state_machine,
            self._clock,
            self._random_source,
            self._log,
            transport,
            member=self.member,
            conf_state=conf_state,
            retention=Retention.for_entries(config.journal_compact_entries),
            command_reject_reason=self._state_machine.reject_reason,
        )


def _open_journal_disk(config: Settings) -> DirectoryDisk:
    """Open and lock the journal's directory."""
    path = config.path("raft", "journal")
    try:
        return DirectoryDisk(path)
    except BlockingIOError as error:
        raise HostError("journal-locked", f"another Raft service is running: {path} is in use") from error


def _ignore_request() -> None:
    """A single node does not monitor its agent: no other node could lead."""


def _ignore_rank(_: int) -> None:
    """A single node is always the leader."""


def _file_versions(tls_files: TlsFiles) -> tuple[int, ...]:
    """Inodes and modification times, which change when a file is replaced."""
    versions: list[int] = []
    for path in (tls_files.ca, tls_files.certificate_and_key):
        with contextlib.suppress(FileNotFoundError):
            status = path.stat()
            versions += [status.st_ino, status.st_mtime_ns]
    return tuple(versions)
