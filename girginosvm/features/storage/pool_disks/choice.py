"""Turns the disks that a user has named into disks of nodes, and refuses those that cannot be used."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.core.errors import Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.storage.pool_disks import DiskSurvey, HostDisk, find_obstacle
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# IDs with these beginnings are unique in the world. Serial numbers of virtual disks repeat from host to host.
_WORLD_WIDE: Final = ("naa.", "eui.", "uuid.")


def _invalid(detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, hint="girginosvm node list --disks", errors=(field_error("/disks", detail),))


def refusal(node: str, reason: Message, hint: str = "") -> SafetyCheckFailed:
    """Return the error for what the node with this name has against a request."""
    detail = phrase("on node {node}, {reason}", node=node, reason=reason)
    return SafetyCheckFailed("disk-not-empty", detail, hint=hint or f"girginosvm node list --disks {node}")


def group_by_node(choices: Sequence[str], names: Mapping[str, str]) -> dict[str, list[str]]:
    """Split each NODE:DISK, and return the disks by the ID of their node. A single node need not be named."""
    by_node: dict[str, list[str]] = {}
    for choice in choices:
        node, _, disk = choice.strip().rpartition(":")
        if not disk or (not node and len(names) != 1):
            raise _invalid(phrase("name each disk as NODE:DISK, not as {value}", value=repr(choice)))
        found = [id_ for id_, name in names.items() if node in ("", id_, name)]
        found = found or [id_ for id_, name in names.items() if node.lower() in (id_, name.lower())]
        if len(found) != 1:
            raise NotFound("node-missing", phrase("node {node} does not exist", node=node), hint="girginosvm node list")
        by_node.setdefault(found[0], []).append(disk)
    return by_node


def choose(
    node: str, survey: DiskSurvey, texts: Sequence[str], pool: str, *, is_new: bool, encrypts: bool = False
) -> list[HostDisk]:
    """Return the disks of one node with these names, IDs or serial numbers, each once, if the pool can get them."""
    disks = {disk.id: disk for disk in (_find(node, survey, text) for text in texts)}
    if is_new and any(disk.pool == pool for disk in survey.disks):
        reason = phrase("a removed storage pool {name} still has disks", name=pool)
        raise refusal(node, reason, f"girginosvm storage pool release {pool}")
    if obstacle := find_obstacle(survey, pool, tuple(disks), encrypts=encrypts):
        raise refusal(node, obstacle)
    return list(disks.values())


def _find(node: str, survey: DiskSurvey, text: str) -> HostDisk:
    found = [disk for disk in survey.disks if text == disk.id] or [
        disk
        for disk in survey.disks
        if text.lower() in (disk.name, f"/dev/{disk.name}", disk.id.lower(), disk.serial.lower())
    ]
    if not found:
        raise _invalid(phrase("node {node} has no whole disk or RAID array {disk}", node=node, disk=text))
    if len(found) > 1:
        raise _invalid(phrase("{disk} names several disks of node {node}", node=node, disk=text))
    return found[0]


def require_separate(chosen: Mapping[str, list[HostDisk]]) -> None:
    """Refuse a disk of a SAN that was chosen on two nodes: both would find it empty, and write to it."""
    ids = [disk.id for disks in chosen.values() for disk in disks if disk.id.startswith(_WORLD_WIDE)]
    if shared := [id_ for id_ in ids if ids.count(id_) > 1]:
        raise _invalid(phrase("several nodes see the same disk {disk}; each needs one of its own", disk=shared[0]))
