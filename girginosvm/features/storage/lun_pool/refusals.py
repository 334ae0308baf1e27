"""Says why a LUN cannot carry a pool. The list, the creation, the check and the watch share these rules. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from girginosvm.core.errors import Conflict, HostError, InUse
from girginosvm.core.parsing.units import format_size
from girginosvm.core.storage.lun import FoundLun, LunAbilities, LunReservation, LunSurvey, PathTrial
from girginosvm.core.texts.phrases import clauses, phrase

_LIST_COMMAND: Final = "girginosvm storage lun list"


def lun_in(survey: LunSurvey, wwid: str) -> FoundLun:
    """Return a LUN of a host. Raises HostError if the host lacks the programs, the LUN, or a path that is up."""
    if survey.problem:
        raise HostError("pool-unsuitable", survey.problem)
    lun = next((each for each in survey.luns if each.wwid == wwid), None)
    if lun is None:
        detail = phrase("there is no multipath device with the WWID {wwid}", wwid=wwid)
        hint = phrase("attach the LUN on each node, with multipath; then see: girginosvm storage lun list")
        raise HostError("pool-unavailable", detail, hint=hint)
    if not any(path.is_up for path in lun.paths):
        raise HostError("pool-unavailable", phrase("all its paths to LUN {wwid} are down", wwid=wwid))
    return lun


def initiator_names(survey: LunSurvey) -> tuple[str, ...]:
    """Return the initiator names of a host as the array compares them: without letter case."""
    return tuple(sorted({name.strip().lower() for name in survey.initiators} - {""}))


def same_initiator(initiator: str, nodes: Iterable[str]) -> HostError:
    """Return the error for nodes that the array takes for one host."""
    detail = phrase(
        "the nodes {nodes} have the same initiator name {initiator}, so the array cannot fence one of them alone; "
        "change it in /etc/iscsi/initiatorname.iscsi, restart iscsid, and log in again",
        nodes=", ".join(sorted(nodes)),
        initiator=initiator,
    )
    return HostError("pool-unsuitable", detail)


def require_own_initiators(surveys: Mapping[str, LunSurvey]) -> None:
    """Raise HostError if two nodes have one initiator name. The surveys are given by the names of their nodes."""
    users: dict[str, list[str]] = {}
    for node, survey in surveys.items():
        for name in initiator_names(survey):
            users.setdefault(name, []).append(node)
    for name, nodes in users.items():
        if len(nodes) > 1:
            raise same_initiator(name, nodes)


def require_one_size(wwid: str, sizes: Mapping[str, int]) -> None:
    """Raise HostError if the nodes, which are given by their names, see a LUN with different sizes."""
    if len(set(sizes.values())) > 1:
        detail = phrase(
            "the nodes see LUN {wwid} with different sizes ({sizes}); rescan its paths, and run: multipathd resize map "
            "NAME",
            wwid=wwid,
            sizes=", ".join(f"{node}: {format_size(size)}" for node, size in sizes.items()),
        )
        raise HostError("pool-unsuitable", detail)


def require_free(wwid: str, luns: Mapping[str, FoundLun], *, wipe: bool) -> None:
    """Raise a problem if a node uses a LUN or cannot read it, or if it has data that may not be erased."""
    if users := [node for node, lun in luns.items() if lun.is_in_use]:
        detail = phrase("LUN {wwid} is mounted or open on {nodes}", wwid=wwid, nodes=", ".join(users))
        raise InUse("pool-in-use", detail, hint=phrase("`lsblk` on that host shows what uses it"))
    for node, lun in luns.items():
        if lun.contents == "unknown":
            detail = phrase("{node} cannot read LUN {wwid}: {reason}", node=node, wwid=wwid, reason=lun.contents_detail)
            raise HostError("pool-unavailable", detail)
    if len({lun.contents for lun in luns.values()}) > 1:
        detail = phrase("the nodes find different contents on LUN {wwid}; another host may be writing to it", wwid=wwid)
        raise InUse("pool-in-use", detail, hint=_LIST_COMMAND)
    lun = next(iter(luns.values()))
    if lun.contents == "data" and not wipe:
        detail = phrase("LUN {wwid} has data ({what})", wwid=wwid, what=lun.contents_detail)
        raise Conflict("disk-not-empty", detail, hint=phrase("if no host needs that data any more, add --wipe"))
    if lun.contents == "pool" and wipe:
        detail = phrase("LUN {wwid} has a storage pool, and --wipe never erases one", wwid=wwid)
        raise InUse("pool-in-use", detail, hint=phrase("repeat the command without --wipe"))


def require_no_multipath_key(wwid: str, abilities: LunAbilities) -> None:
    """Raise HostError if multipathd would register a fenced host again."""
    if abilities.is_registered_by_multipath:
        detail = phrase(
            "multipathd has a reservation_key for LUN {wwid}, and would undo a fence; remove it from "
            "/etc/multipath.conf or /etc/multipath/prkeys, and run: multipathd reconfigure",
            wwid=wwid,
        )
        raise HostError("pool-unsuitable", detail)


def require_abilities(lun: FoundLun, abilities: LunAbilities) -> None:
    """Raise HostError if the array lacks what the fence needs, or if multipathd would undo the fence."""
    if not abilities.has_type:
        detail = phrase(
            "the array ({model}) has no reservations of type 7 (write exclusive, all registrants)", model=lun.model
        )
        raise HostError("pool-unsuitable", detail)
    if not abilities.has_aptpl:
        detail = phrase(
            "the array ({model}) lacks APTPL, so it would forget a fence in a power failure", model=lun.model
        )
        raise HostError("pool-unsuitable", detail)
    require_no_multipath_key(lun.wwid, abilities)


def foreign_keys(reservation: LunReservation, own_prefix: str) -> list[str]:
    """Return the registered keys that no trial of this cluster has left."""
    return sorted({key for key in reservation.keys if not key.startswith(own_prefix)})


def require_unreserved(wwid: str, reservation: LunReservation, own_prefix: str) -> None:
    """Raise InUse if other hosts are registered at a LUN."""
    if keys := foreign_keys(reservation, own_prefix):
        detail = phrase(
            "other hosts are registered at LUN {wwid}, with the keys {keys}", wwid=wwid, keys=", ".join(keys[:5])
        )
        hint = phrase("if no host uses it any more, clear its reservations on the array")
        raise InUse("pool-in-use", detail, hint=hint)


def require_written(paths: Sequence[PathTrial]) -> None:
    """Raise HostError unless each path that is up has taken a write, and there is one."""
    causes = [
        phrase("the array refuses writes on the path {device}", device=path.device)
        if path.result == "refused"
        else phrase("a write on the path {device} has failed: {reason}", device=path.device, reason=path.detail)
        for path in paths
        if path.result in ("refused", "failed")
    ]
    if causes:
        hint = phrase(
            "to register all paths of a node again, move its VMs away, and run: girginosvm storage pool fence POOL NODE"
        )
        is_refused = any(path.result == "refused" for path in paths)
        raise HostError("pool-unavailable", clauses(causes), hint=hint if is_refused else "")
    if not any(path.result == "written" for path in paths):
        raise HostError("pool-unavailable", phrase("all its paths are down"))
