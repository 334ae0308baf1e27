"""The agent's part of ``restore``: open an archive, refuse what is unsafe, and stage its state (ADR 0045)."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.backup.archives import OpenArchive, OpenedArchive
from girginosvm.core.backup.recovery_keys import parse_keys
from girginosvm.core.clock import RandomSource, new_request_id
from girginosvm.core.errors import Forbidden, Invalid, NotFound, SafetyCheckFailed, Unauthenticated, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster import restored_state, state_swap
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.node_import import build_import_plan
from girginosvm.daemon.cluster.proposal_gate import ProposalGate
from girginosvm.daemon.cluster.restored_state import ArchivedCluster
from girginosvm.daemon.cluster.service import MembershipService, fetch_member_state
from girginosvm.daemon.raft_process.restore import PLAN_FILE, RestorePlan
from girginosvm.daemon.secrets import encode_keys
from girginosvm.features.backup.center_backup.local_files import archive_workspace
from girginosvm.features.backup.center_backup.requests import RestoreCenter
from girginosvm.features.backup.center_backup.responses import CenterRestore
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.lines import line_name
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin, rehearsal_obstacle
from girginosvm.features.backup.destination.service import load_keys
from girginosvm.features.cluster.node.service import vm_names_on
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.backend import Caller, Result

_RESTART_DELAY_S: Final = 0.3  # the answer is sent first
_MAX_NAME_LENGTH: Final = 100


class RestoreService:
    """Handles ``restore``. ``restart`` restarts the agent, after which the Raft process completes the state swap."""

    def __init__(
        self,
        context: NodeContext,
        membership: MembershipService,
        gate: ProposalGate,
        random_source: RandomSource,
        restart: Callable[[], None],
    ) -> None:
        self._context = context
        self._membership = membership
        self._gate = gate
        self._random_source = random_source
        self._restart = restart

    async def handle(self, request: RestoreCenter, caller: Caller) -> Result:
        """Show what a restore would do, or with ``confirm`` begin it. Until the state is staged, nothing changes."""
        # A client that goes away must not leave a staged state without the restart.
        return await asyncio.shield(self._restore(request, _require_root(request, caller)))

    async def _restore(self, request: RestoreCenter, actor: Actor) -> Result:
        context, path = self._context, _require_file(request.file)
        keys = await self._keys(request)
        state_swap.check_swappable(context.settings.path())
        async with archive_workspace(context.settings) as scratch:
            database = scratch / "state.db"
            archive = await context.workers.run(OpenArchive(path=str(path), keys=keys, database=str(database)))
            cluster = await asyncio.to_thread(
                restored_state.examine, database, archive, self._random_source, context.clock.wall_ms()
            )
            report = await self._report(archive, cluster, rehearsal=request.rehearsal)
            refusal = await self._find_refusal(cluster, request)
            if not request.confirm:
                refused = f"{refusal.detail}; {refusal.hint}" if refusal else ""
                return Result(value=msgspec.structs.replace(report, refused=refused), status=200)
            if refusal:
                raise refusal
            member, old_state = await self._stage(database, archive, cluster, request, actor)
        return Result(value=msgspec.structs.replace(report, done=True, member=member, old_state=old_state), status=202)

    async def _keys(self, request: RestoreCenter) -> tuple[str, ...]:
        if request.key:
            return parse_keys(request.key)
        if keys := tuple(key.text for key in await load_keys(self._context)):
            return keys
        raise Invalid(
            "archive-key-wrong",
            phrase("this node has no recovery key"),
            hint=phrase(
                "name the file with the recovery key that was in use when the backup was made: --key-file FILE"
            ),
        )

    async def _report(self, archive: OpenedArchive, cluster: ArchivedCluster, *, rehearsal: bool) -> CenterRestore:
        manifest, context = archive.manifest, self._context
        return CenterRestore(
            cluster=manifest.cluster,
            taken_at=rfc3339(manifest.created_at_ms),
            taken_on=manifest.node,
            release=manifest.release,
            level=manifest.level,
            nodes=[row.name for row in cluster.members],
            vms=cluster.vm_count,
            users=cluster.users,
            tokens=cluster.tokens,
            tenants=cluster.tenants,
            tenant_tokens=cluster.tenant_tokens,
            line=line_name(cluster.line_s),
            rehearsal=rehearsal,
            own_vms=len(await context.read(lambda reader: vm_names_on(reader, context.node))),
        )

    async def _find_refusal(self, cluster: ArchivedCluster, request: RestoreCenter) -> SafetyCheckFailed | None:
        """Return why the restore could take a working cluster apart, or take the data of a rehearsal; or None."""
        context, snapshot = self._context, await self._membership.snapshot()
        if cluster.is_rehearsal and not request.rehearsal:
            return SafetyCheckFailed(
                "backup-other-line",
                phrase("this archive was written by a rehearsal cluster"),
                hint=phrase("choose an archive of the original cluster, or add --rehearsal"),
            )
        if obstacle := await context.read(lambda reader: rehearsal_obstacle(reader, context.node)):
            return SafetyCheckFailed("backup-other-line", obstacle, hint="girginosvm cluster restored")
        has_others = any(row.id != context.node for row in snapshot.view.rows)
        has_quorum = bool(snapshot.view.leader) and not self._membership.removed
        elsewhere = phrase("rehearse on a spare host that is not a member of a working cluster")
        if has_others and has_quorum and await context.read(lambda reader: load_policy(reader).armed):
            return SafetyCheckFailed(
                "cluster-running",
                phrase("failover is armed, so the other nodes would take over the VMs of this host"),
                hint=elsewhere
                if request.rehearsal
                else phrase("run girginosvm ha disarm, then repeat the command with --replace-cluster"),
            )
        if request.replace_cluster:
            return None
        # A new host is a cluster of its own, which has nothing to lose but its users.
        if has_quorum and (has_others or cluster.id == context.cluster) and not await context.read(is_rehearsal):
            hint = phrase(
                "to practise, use a spare host and --rehearsal; --replace-cluster replaces this cluster by the backup, "
                "and all changes since then are lost"
            )
            detail = phrase("the cluster of this node has a quorum")
            return SafetyCheckFailed("cluster-running", detail, hint=elsewhere if request.rehearsal else hint)
        if not request.rehearsal and (running := await _running_members(cluster, snapshot.addresses.api)):
            detail = phrase("the cluster of the backup is still running on {names}", names=", ".join(running))
            hint = phrase(
                "to practise beside it, add --rehearsal; for a real recovery, switch those hosts off first, or see "
                "girginosvm explain cluster-running"
            )
            return SafetyCheckFailed("cluster-running", detail, hint=hint)
        return None

    async def _stage(
        self, database: Path, archive: OpenedArchive, cluster: ArchivedCluster, request: RestoreCenter, actor: Actor
    ) -> tuple[str, str]:
        """Stage the new state and restart. Returns the new member ID, and the directory for the old state."""
        context, settings = self._context, self._context.settings
        if not self._gate.is_open:
            raise Unavailable("joining", phrase("this node is joining another cluster"), retry_after_s=5)
        old_state, member = f"{context.cluster}-{context.clock.wall_ms()}", self._new_id()
        files = self._initial_files(archive, cluster, member, request, actor)

        def write_state(staging: Path) -> None:
            segment_bytes = settings.journal_segment_bytes
            restored_state.write_state(staging, database, files, cluster.position, segment_bytes=segment_bytes)

        self._gate.close()  # from here on the database stays as the import plan has it
        try:
            await self._gate.wait_until_idle()
            files["raft/bring"] = await context.read(
                lambda reader: build_import_plan(reader, context.node, context.decrypt, archive=old_state)
            )
            await asyncio.to_thread(state_swap.stage_content, settings.path(), write_state, old_state)
        except BaseException:
            self._gate.open()
            raise
        context.log.warning("cluster.restores", backup=Path(request.file).name, cluster=cluster.id, member=member)
        asyncio.get_running_loop().call_later(_RESTART_DELAY_S, self._restart)
        return member, str(settings.path("archive", old_state))

    def _initial_files(
        self, archive: OpenedArchive, cluster: ArchivedCluster, member: str, request: RestoreCenter, actor: Actor
    ) -> dict[str, bytes]:
        """Return the files by their path below ``join/``. There is no CA among them, so the agent creates one."""
        entry = RestoreCluster(
            member=member,
            name=self._context.node_name,
            restore=self._new_id(),
            backup=Path(request.file).name[:_MAX_NAME_LENGTH],
            backup_at_ms=archive.manifest.created_at_ms,
            backup_index=cluster.position.index,
            former=self._context.node,
        )
        origin = RecordOrigin(line_s=cluster.line_s, rehearsal=request.rehearsal)
        files = {
            # The new key encrypts from now on; the old ones stay for the secrets in the database.
            "pki/cluster.key": encode_keys(*cluster.keyring.with_fresh_key().keys).encode(),
            "raft/member.json": msgspec.json.encode(NodeIdentity(member, cluster.id, self._context.clock.wall_ms())),
            f"raft/{PLAN_FILE}": msgspec.json.encode(RestorePlan(entry, actor, origin, cluster.settings, cluster.rows)),
        }
        return files | ({"pki/restored-settings.toml": archive.files.settings} if archive.files.settings else {})

    def _new_id(self) -> str:
        return new_request_id(self._context.clock, self._random_source)


def _require_root(request: RestoreCenter, caller: Caller) -> Actor:
    if caller.actor is None:
        raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
    access.authorize(caller.actor, request.action.permission)
    if caller.actor.kind != "local":
        raise Forbidden("local-only", phrase("only root on the node itself can restore the center"))
    return caller.actor


def _require_file(name: str) -> Path:
    path = Path(name)
    if "\0" in name or not path.is_absolute() or not os.path.isfile(path):
        raise NotFound(
            "backup-missing",
            phrase("there is no file {path} on this host", path=name),
            hint="girginosvm cluster backup list",
        )
    return path


async def _running_members(cluster: ArchivedCluster, own_api: str) -> list[str]:
    """Return the names of the archive's members that answer, if they are a quorum or have continued without it.

    The answers are not authenticated, so they can only lead to a refusal.
    """
    others = [row for row in cluster.members if row.api not in ("", own_api)]
    answers = await asyncio.gather(*(fetch_member_state(row.api, row.id) for row in others))
    running = [row for row, answer in zip(others, answers, strict=True) if answer.get("standing") in ("member", "gone")]
    has_quorum = sum(row.id in cluster.voters for row in running) > len(cluster.voters) // 2
    return [row.name for row in running] if has_quorum or any("recovered" in answer for answer in answers) else []
