"""Preview what the cluster loses when a node leaves or is removed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from typing import Final

import msgspec

from girginosvm.core.errors import InUse, NotFound, Problem, SafetyCheckFailed
from girginosvm.core.holdings import Holding
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.cluster_view import ClusterView, has_majority
from girginosvm.features.cluster.membership.records import find_former_member, find_member
from girginosvm.features.cluster.membership.responses import LostVm
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.shared.needed_copies import IS_NEEDED
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

_MAX_LISTED_NAMES: Final = 10


class RemovalImpact(msgspec.Struct, frozen=True):
    """What exists only on the node, as the database has it."""

    center: str
    disks: list[str]
    images: list[str]
    machines: list[LostVm]


class _VmOnNode(Record, frozen=True, kw_only=True):
    name: str
    state: str
    addresses: str  # separated by spaces


def removed_name(db: Reader | Tx, member: str) -> tuple[str, bool]:
    """Return the name of a member, and whether it was declared lost and only its data is left.

    Raises NotFound ``member-missing``.
    """
    if present := find_member(db, member):
        return present.name, False
    former = find_former_member(db, member)
    if former is None or find_node(db, member) is None:
        raise NotFound("member-missing", phrase("node {member} is not a member of the cluster", member=member))
    return former.name, True


def check_removable(db: Reader | Tx, holdings: Iterable[Holding], member: str, *, lost: bool) -> str:
    """Return the name of a member that may be removed, or of a lost one whose data may be deleted; else raises the
    problem.

    ``lost``: its VMs may be deleted with it.
    """
    name, is_former = removed_name(db, member)
    if not is_former and not db.one("SELECT 1 FROM member WHERE id <> ? LIMIT 1", (member,)):
        raise SafetyCheckFailed(
            "last-member", phrase("cannot remove node {name}: it is the only node of the cluster", name=name)
        )
    if not lost and (obstacle := removals.find_obstacle(db, holdings, "node", member)):
        detail = phrase("cannot remove node {name}: {reason}", name=name, reason=obstacle.reason)
        raise InUse("node-has-machines", detail, hint=obstacle.hint)
    return name


def format_vm_count(names: tuple[str, ...]) -> Message | str:
    """Return the number of VMs as a text: ``1 VM``, ``3 VMs``."""
    return phrase("1 VM") if len(names) == 1 else phrase("{count} VMs", count=len(names))


def format_names(names: tuple[str, ...]) -> str:
    """Return the first ten names, separated by commas."""
    return ", ".join(names[:_MAX_LISTED_NAMES]) + (", ..." if len(names) > _MAX_LISTED_NAMES else "")


def removal_impact(reader: Reader, member: str, *, is_current: bool = True) -> RemovalImpact:
    """Return everything that exists only on this node.

    ``is_current``: the recorded states of its VMs are up to date.
    """
    vms = reader.load(
        _VmOnNode,
        "SELECT vm.name, ifnull(f.state, '') AS state, "
        "ifnull((SELECT group_concat(text, ' ') FROM lease WHERE lease.vm = vm.id), '') AS addresses "
        "FROM vm LEFT JOIN vm_found f ON f.vm = vm.id WHERE vm.node = ? ORDER BY vm.name, vm.id",
        (member,),
    )
    images = reader.column(
        "SELECT name FROM image JOIN image_copy c ON c.image = image.id AND c.node = ? AND c.state = 'ready' "
        "WHERE NOT EXISTS (SELECT 1 FROM image_copy o WHERE o.image = image.id AND o.node <> ? AND o.state = 'ready') "
        "ORDER BY name",
        (member, member),
    )
    return RemovalImpact(
        center=reader.value("SELECT public_url FROM center WHERE node = ?", (member,)) or "",
        disks=reader.column(
            "SELECT path FROM disk_kept WHERE node = ?1 AND pool NOT IN (SELECT pool FROM shared_pool) "
            "UNION SELECT backing FROM replica JOIN replica_disk USING (vm) "
            f"WHERE replica.node = ?1 AND {IS_NEEDED} ORDER BY 1",
            (member,),
        ),
        images=images,
        machines=[LostVm(row.name, row.state or "building", row.addresses.split(), is_current) for row in vms],
    )


def recoverable_vms(reader: Reader, member: str) -> list[str]:
    """Return the names of the VMs of a node whose disks are all in shared pools."""
    return reader.column(
        "SELECT name FROM vm WHERE node = ? AND doomed = '' AND (SELECT min(d.pool IN (SELECT pool FROM shared_pool)) "
        "FROM vm_disk d WHERE d.vm = vm.id) ORDER BY name, id",
        (member,),
    )


def describe_recovery(db: Reader, node_name: str, vms: list[str]) -> str:
    """Return what becomes of these VMs if their node is declared lost, or an empty text if there are none."""
    if not vms:
        return ""
    if db.has_table("lost_row"):
        return (
            f"these VMs have all their disks in shared pools, and move to other nodes: {format_names(tuple(vms))}. "
            f"They stay off; to have them started, first run: girginosvm node recover {node_name}. A VM that no node "
            "can take now leaves the list, and girginosvm vm backup restore --all brings it back with its disks"
        )
    return (
        f"--lost deletes VMs whose disks are all in shared pools, and outlast the host: {format_names(tuple(vms))}. "
        f"To keep them with their data, first run: girginosvm node recover {node_name}"
    )


def describe_vote(view: ClusterView, member: str, reachable: Set[str]) -> str:
    """Return whether the member votes, and whether the others can commit changes without it."""
    if member not in view.voters:
        return "no change: it is not a voting node"
    others = view.voters - {member}
    text = f"{len(others)} of {len(view.voters)} voting nodes remain, {len(others & reachable)} of them reachable"
    if has_majority(others, reachable):
        return f"{text}: the cluster keeps its quorum"
    return f"{text}: the cluster would lose its quorum, so the node keeps its vote until more of them are reachable"


def describe_key_change(view: ClusterView, member: str, reachable: Set[str]) -> str:
    """Return the CA rotation that follows the removal, and the unreachable members that it waits for."""
    unreachable = sorted(row.name for row in view.rows if row.id != member and row.id not in reachable)
    waits = f"; this waits for {', '.join(unreachable)}, unreachable now" if unreachable else ""
    return f"the cluster replaces its CA and its cluster key, and then no longer accepts the keys of this node{waits}"


def error_text(check: Callable[[], object]) -> str:
    """Return the problem that ``check`` raises, as text. The result is empty if it passes."""
    try:
        check()
    except Problem as problem:
        return describe_refusal(problem)
    return ""


def describe_refusal(problem: Problem) -> str:
    """Return a problem as the text of a preview."""
    return f"{problem.detail} ({problem.code})" + (f"; {problem.hint}" if problem.hint else "")
