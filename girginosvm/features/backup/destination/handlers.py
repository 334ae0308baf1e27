"""Adds, changes and tests destinations. A worker contacts them: the agent may write only its own directories."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.backup.contacts import Contact
from girginosvm.core.backup.destination_jobs import ReadHostKey, TriedDeletion, TryDeletion, TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.jobs import Job
from girginosvm.core.errors import (
    HostError,
    NoQuorum,
    OutcomeUnknown,
    PreconditionFailed,
    Problem,
    SafetyCheckFailed,
    Unavailable,
    field_error,
)
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.backup.destination import contacts, records, requests, service
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.reconciler import request_measurement
from girginosvm.features.backup.destination.reports import ReportDestination
from girginosvm.features.backup.destination.responses import CheckedDestination, DestinationAccess
from girginosvm.features.backup.destination.validation import fingerprint_of, with_changes
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import node_names
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user

# `add` waits for this node and then for the others, and the command line waits 60 s for its answer.
_JOB_TIMEOUT_S: Final = 22
_CATCH_UP_S: Final = 4
_NODE_TIMEOUT_S: Final = _JOB_TIMEOUT_S + _CATCH_UP_S + 2
_POLL_S: Final = 0.05
# The name of each type of host key in the files of OpenSSH.
_KEY_FILES: Final = {"ssh-rsa": "rsa", "ssh-ed25519": "ed25519"}


async def add_destination(context: NodeContext, request: requests.AddDestination, actor: Actor) -> CheckedDestination:
    """Store a new destination that works on this node, and try it on the others."""
    given = _given_fields(request) | {"at": request.at}
    spec = with_changes(DestinationSpec(id="", name=request.name, kind=request.kind), given)
    # If the name is taken, the command is refused, or it repeats the answer to its idempotency key.
    if await context.read(lambda reader: records.find_destination(reader, spec.name)) is None:
        spec = await _try_settings(context, service.on_this_node(context, spec), is_new_place=True)
    else:
        spec = msgspec.structs.replace(spec, host_key="")
    return await _store(context, spec, actor, is_new_place=True)


async def set_destination(context: NodeContext, request: requests.SetDestination, actor: Actor) -> CheckedDestination:
    """Store new settings that work on this node, and try them on the others.

    A new name needs no server, and neither does ``--read-only``: it must also work while the server is away.
    """
    old = await service.load_destination(context, request.destination)
    given = _given_fields(request)
    spec = msgspec.structs.replace(with_changes(old, given), name=request.name or old.name)
    if given in ({}, {"read_only": True}):
        return await _describe(context, await _propose(context, spec), [])
    is_new_place = spec.location != old.location
    clusters: tuple[str, ...] = ()
    if is_new_place:  # at a mistyped place, checks and scans would take all backups for lost
        node = context.node if old.kind == "local" and not old.shared else ""
        clusters = await context.read(lambda reader: records.clusters_with_backups(reader, old.id, node))
    return await _store(context, await _try_settings(context, spec, is_new_place, clusters), actor, is_new_place)


async def check_destination(
    context: NodeContext, request: requests.CheckDestination, actor: Actor
) -> CheckedDestination:
    """Try a destination on all nodes. Raises HostError ``destination-failed`` if one of them cannot use it."""
    results, deletion = await asyncio.gather(
        _check_nodes(context, request.destination, actor, request.create_marker, with_this_node=True),
        _try_deletion(context, request.destination),
    )
    if failed := [result for result in results if not result.ok]:
        reasons = (
            phrase("{subject}: {reason}", subject=result.node, reason=result.problem_said or result.problem)
            for result in failed
        )
        detail = phrase(
            "the test has failed on {failed} of {count} nodes: {reasons}",
            failed=len(failed),
            count=len(results),
            reasons=clauses(reasons),
        )
        raise HostError("destination-failed", detail)
    return await _describe(context, request.destination, results, deletion)


async def check_access(context: NodeContext, request: requests.CheckAccess, actor: Actor) -> DestinationAccess:
    """Try a destination on this node, once it has the settings that the asking node has."""
    for _ in range(round(_CATCH_UP_S / _POLL_S)):
        if await context.read(lambda reader: reader.applied_index) >= request.index:
            break
        await asyncio.sleep(_POLL_S)
    else:
        raise Unavailable("node-unreachable", phrase("node {name} lacks the latest changes", name=context.node_name))
    spec = await service.load_destination(context, request.id)
    try:
        await contacts.try_stored(context, TryDestination(spec, request.create_marker), _JOB_TIMEOUT_S)
    except Problem as problem:
        return _failure(context.node_name, problem)
    request_measurement(context, spec.id)
    return DestinationAccess(node=context.node_name, ok=True)


def _given_fields(request: requests.DestinationFields) -> dict[str, Any]:
    values = {name: getattr(request, name) for name in requests.DestinationFields.__struct_fields__}
    return {name: value for name, value in values.items() if value is not None}


async def _try_settings(
    context: NodeContext, spec: DestinationSpec, is_new_place: bool, clusters: tuple[str, ...] = ()
) -> DestinationSpec:
    """Return the destination with what only this test finds out: the host key, the marker, a shared directory."""
    await context.read(lambda reader: service.require_mode_allowed(reader, spec.settings))  # the test would write
    if spec.kind == "sftp" and " " not in spec.host_key:
        spec = msgspec.structs.replace(spec, host_key=await _confirmed_host_key(context, spec))
    if is_new_place:
        spec = msgspec.structs.replace(spec, shared=False)
    tried = await _run(context, spec, TryDestination(spec, creates_marker=is_new_place, clusters=clusters))
    return msgspec.structs.replace(spec, shared=tried.is_shared, has_marker=tried.has_marker)


async def _try_deletion(context: NodeContext, destination: str) -> TriedDeletion | None:
    """Find out and record whether the server of an append-only destination refuses a deletion."""
    row = await context.read(lambda reader: records.get_destination(reader, destination))
    if row.mode != "append-only":
        return None
    spec = service.on_this_node(context, service.to_spec(row, context.decrypt))
    try:
        tried = await _run(context, spec, TryDeletion(spec))
    except HostError as error:
        tried = TriedDeletion("unknown", error.detail)
    # A test needs no quorum, and a newer report may have overtaken this one.
    with contextlib.suppress(NoQuorum, OutcomeUnknown, PreconditionFailed, Unavailable):
        await context.propose(
            ReportDestination(id=row.id, node=context.node, revision=row.revision, deletion=tried.result)
        )
    return tried


async def _confirmed_host_key(context: NodeContext, spec: DestinationSpec) -> str:
    """Return the server's key if the administrator has given its fingerprint."""
    key = (await _run(context, spec, ReadHostKey(spec))).key
    fingerprint = fingerprint_of(key)
    if spec.host_key == fingerprint:
        return key
    detail = phrase("confirm the host key of {host}: its fingerprint is {key}", host=spec.host, key=fingerprint)
    if spec.host_key:
        detail = phrase(
            "{host} presents the host key {key}, not the one that you gave", host=spec.host, key=fingerprint
        )
    hint = phrase(
        "if `ssh-keygen -lf /etc/ssh/ssh_host_{type}_key.pub` shows the same on the server, add --host-key {key}",
        type=_KEY_FILES.get(key.split()[0], "ecdsa"),
        key=fingerprint,
    )
    raise SafetyCheckFailed("destination-host-key", detail, hint=hint, errors=(field_error("/host_key", detail),))


async def _run[R](context: NodeContext, spec: DestinationSpec, job: Job[R]) -> R:
    try:
        async with asyncio.timeout(_JOB_TIMEOUT_S):
            return await context.workers.run(job)
    except TimeoutError:
        raise contacts.no_answer(spec, _JOB_TIMEOUT_S) from None


async def _propose(context: NodeContext, spec: DestinationSpec) -> str:
    settings = await context.read(lambda reader: service.storable(reader, spec.settings))
    result = await propose_as_user(
        StoreDestination(id=spec.id, name=spec.name, settings=settings, secrets=spec.secrets)
    )
    return str(result["destination"])


async def _store(context: NodeContext, spec: DestinationSpec, actor: Actor, is_new_place: bool) -> CheckedDestination:
    destination = await _propose(context, spec)
    # The settings were tested before they were stored.
    await contacts.recorder(context).record(msgspec.structs.replace(spec, id=destination), Contact(spec.name, 1))
    others, deletion = await asyncio.gather(
        _check_nodes(context, destination, actor, is_new_place, with_this_node=False),
        _try_deletion(context, destination),
    )
    results = [DestinationAccess(node=context.node_name, ok=True), *others]
    return await _describe(context, destination, results, deletion)


async def _check_nodes(
    context: NodeContext, destination: str, actor: Actor, create_marker: bool, *, with_this_node: bool
) -> list[DestinationAccess]:
    names, index = await context.read(lambda reader: (node_names(reader), reader.applied_index))
    request = requests.CheckAccess(id=destination, index=index, create_marker=create_marker)

    async def check(node: str) -> DestinationAccess:
        try:
            if node == context.node:
                return await check_access(context, request, actor)
            return await ask_node(context, node, request, actor, DestinationAccess, timeout_s=_NODE_TIMEOUT_S)
        except Problem as problem:
            return _failure(names[node], problem)

    return await asyncio.gather(*(check(node) for node in names if with_this_node or node != context.node))


def _failure(node: str, problem: Problem) -> DestinationAccess:
    return DestinationAccess(node=node, ok=False, problem=problem.detail, problem_said=problem.detail_message)


async def _describe(
    context: NodeContext, destination: str, nodes: list[DestinationAccess], deletion: TriedDeletion | None = None
) -> CheckedDestination:
    row, key = await context.read(lambda db: (records.get_destination(db, destination), records.current_key(db)))
    return CheckedDestination(
        id=row.id,
        name=row.name,
        location=row.settings.location,
        own_disk=row.is_on_own_disk,
        key_confirmed=bool(key and key.confirmed_at_ms),
        nodes=sorted(nodes, key=lambda result: result.node),
        deletion=deletion.result if deletion else None,
        deletion_problem=deletion.problem if deletion else "",
        read_only=not row.settings.may_write,
    )


HANDLERS: Final[dict[type, object]] = {
    requests.AddDestination: add_destination,
    requests.SetDestination: set_destination,
    requests.CheckDestination: check_destination,
    requests.CheckAccess: check_access,
}
