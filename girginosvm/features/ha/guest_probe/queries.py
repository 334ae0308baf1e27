"""Requests for the state of the probes, and for the screen of a guest that hung."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import AgentRequest, ListQuery, action
from girginosvm.core.fields import VmRef
from girginosvm.features.ha.guest_probe.service import recent_resets, resets_held_until_ms
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_WATCHED: Final = """SELECT vm.id, vm.created_index, vm.name, ifnull(node.name, vm.node) AS node_name,
  ifnull(p.probe, 'off') AS probe, ifnull(o.options ->> 'watchdog', 0) AS watchdog,
  CASE WHEN p.vm IS NULL THEN 'off' WHEN ? OR vm.node IN (SELECT node FROM node_away) THEN 'unknown'
    ELSE p.state END AS state,
  ifnull((SELECT max(at_ms) FROM guest_reset WHERE vm = vm.id), 0) AS reset_at_ms
FROM vm LEFT JOIN guest_probe p ON p.vm = vm.id LEFT JOIN vm_option o ON o.vm = vm.id
LEFT JOIN node ON node.id = vm.node
WHERE vm.id IN (SELECT vm FROM guest_probe UNION SELECT vm FROM vm_option WHERE options ->> 'watchdog')"""
_COLUMNS: Final = {"id": "id", "vm": "name", "node": "node_name", "probe": "probe", "state": "state"}


class _Watched(Record, frozen=True, kw_only=True):
    id: str
    name: str
    node_name: str
    probe: str
    watchdog: bool
    state: str
    reset_at_ms: int


class GuestProbe(msgspec.Struct, frozen=True, kw_only=True):
    """A VM with a probe or a watchdog device.

    ``state``: answering; waiting for the first answer since the boot; unanswered, but the guest works; storage-wait:
    unanswered, but not reset since its disks may make it wait; hung; resting; off; or unknown, since its node is
    unreachable or the one that answers is cut off. ``resets``: those of the last hour that count towards a hold.
    ``reset_at``: the last one. Times that do not apply are empty.
    """

    id: str
    vm: str
    node: str
    probe: str
    state: str
    watchdog: bool
    resets: int
    reset_at: str
    held_until: str


class GuestProbes(msgspec.Struct, frozen=True):
    """A page of VMs with a probe or a watchdog device."""

    items: list[GuestProbe]
    next: str
    applied_index: int


class Screenshot(msgspec.Struct, frozen=True):
    """The screen of a guest at the time ``at``. ``png`` is in Base64."""

    at: str
    png: bytes


@action(
    "GET /v1/ha/probes",
    cli="ha probes",
    permission="ha.read",
    summary="List the VMs that are reset when their guest hangs",
    response=GuestProbes,
)
class ListGuestProbes(ListQuery, frozen=True, kw_only=True):
    """All VMs with a probe or a watchdog device. `ha set` gives them one."""

    def fetch(self, reader: Reader) -> GuestProbes:
        rows, cursor = load_page(_Watched, reader, _WATCHED, _COLUMNS, self, sql_params=(reader.viewpoint.cut_off,))
        return GuestProbes([_guest_probe(reader, row) for row in rows], cursor, reader.applied_index)


def _guest_probe(reader: Reader, row: _Watched) -> GuestProbe:
    held_until_ms = resets_held_until_ms(reader, row.id)
    return GuestProbe(
        id=row.id,
        vm=row.name,
        node=row.node_name,
        probe=row.probe,
        state=row.state,
        watchdog=row.watchdog,
        resets=recent_resets(reader, row.id),
        reset_at=rfc3339(row.reset_at_ms) if row.reset_at_ms else "",
        held_until=rfc3339(held_until_ms) if held_until_ms else "",
    )


@action(
    "GET /v1/vms/{vm}/ha/screenshot",
    cli="ha screenshot",
    permission="vm.console",
    summary="Get the screen of a hung guest from before its last reset",
    response=Screenshot,
)
class ShowScreenshot(AgentRequest, frozen=True, kw_only=True):
    """The command line writes a PNG image to the standard output: `girginosvm ha explain --screenshot web01 >
    web01.png`."""

    vm: VmRef
