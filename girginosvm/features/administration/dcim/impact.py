"""Says what would fail together with a site, a rack or a device."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from typing import Annotated, Final, Literal, NamedTuple, get_args

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.names import device_named, member_names, named, site_named
from girginosvm.features.administration.dcim.topology import Loss, Topology
from girginosvm.features.ha.drill.prediction import Predictor
from girginosvm.features.ha.drill.responses import Outcome, VmOutcome
from girginosvm.state.reader import Reader

TargetKind = Literal["site", "rack", "device"]
_DOWN: Final = ("stays-off", "hangs")
_OWNERS: Final = """SELECT vm.id AS vm, c.id, c.name FROM json_each(?) wanted JOIN vm ON vm.id = wanted.value
JOIN project p ON p.name = vm.project JOIN customer c ON c.id = p.customer ORDER BY c.name, vm.id"""


class LostDevice(msgspec.Struct, frozen=True, kw_only=True):
    """A device that ``fails`` itself, or is left with ``no-power`` or ``no-network``."""

    id: str
    name: str
    rack: str
    node: str
    loss: Loss


class AffectedCustomer(msgspec.Struct, frozen=True, kw_only=True):
    """A customer whose VMs would stay down or restart on another node."""

    id: str
    name: str
    vms_down: int
    vms_restarting: int


class FailureImpact(msgspec.Struct, frozen=True, kw_only=True):
    """What would fail with a site, rack or device. The fields about votes and VMs are those of `ha what-if`.

    ``nodes_without_place``: members that are in no rack, and are assumed to keep running.
    """

    kind: TargetKind
    name: str
    nodes: list[str]
    nodes_without_place: list[str]
    quorum: bool
    spare_vote: bool
    vms_down: int
    vms_restarting: int
    vms_losing_standby: int
    lost_devices: list[LostDevice]
    customers: list[AffectedCustomer]
    outcomes: list[VmOutcome]


class _Target(NamedTuple):
    kind: TargetKind
    id: str
    name: str
    devices: list[str]


def _find_target(layout: Layout, text: str) -> _Target:
    def devices_in(*racks: str) -> list[str]:
        return [device.id for rack in racks for device in layout.devices.where("rack", rack)]

    found = []
    if site := site_named(layout, text):
        racks = (rack.id for rack in layout.racks.where("site", site.id))
        found.append(_Target("site", site.id, site.name, devices_in(*racks)))
    if rack := named(layout, layout.racks, text):
        found.append(_Target("rack", rack.id, layout.full_name(rack), devices_in(rack.id)))
    if device := device_named(layout, text):
        found.append(_Target("device", device.id, device.name, [device.id]))
    if not found:
        detail = phrase("there is no site, rack or device {name}", name=text)
        raise NotFound("device-missing", detail, hint="girginosvm dcim device list")
    if len(found) > 1:
        ids = ", ".join(f"{target.kind} {target.id}" for target in found)
        raise Conflict(
            "dcim-name-ambiguous", phrase("{name} matches several objects; use an ID: {ids}", name=text, ids=ids)
        )
    return found[0]


def _affected_customers(reader: Reader, outcomes: list[VmOutcome]) -> list[AffectedCustomer]:
    is_down = {vm.id: vm.outcome in _DOWN for vm in outcomes if vm.outcome in (*_DOWN, "restarts")}
    by_customer: defaultdict[tuple[str, str], list[bool]] = defaultdict(list)
    for row in reader.all(_OWNERS, (json.dumps(list(is_down)),)):
        by_customer[row["id"], row["name"]].append(is_down[row["vm"]])
    customers = [
        AffectedCustomer(id=customer, name=name, vms_down=vms.count(True), vms_restarting=vms.count(False))
        for (customer, name), vms in by_customer.items()
    ]
    return sorted(customers, key=lambda customer: -customer.vms_down)


@action(
    "GET /v1/dcim/impact",
    cli="dcim impact",
    permission="dcim.read",
    summary="Show what would fail with a site, a rack or a device",
    response=FailureImpact,
    positionals=("target",),
    examples=("girginosvm dcim impact R03", "girginosvm dcim impact sw1"),
)
class ShowImpact(Query, frozen=True, kw_only=True):
    """Changes nothing. It follows the recorded power and network cables, and names the nodes, VMs and customers. It
    also says whether the cluster would keep its quorum."""

    computes_long = True
    target: Annotated[str, field("Site, rack or device, by name, site/name or ID.", min_length=1, max_length=300)]

    def fetch(self, reader: Reader) -> FailureImpact:
        layout, topology, members = Layout(reader), Topology(reader), member_names(reader)
        target = _find_target(layout, self.target)
        lost = [
            LostDevice(id=device.id, name=device.name, rack=layout.rack(device.rack).name, node=device.node, loss=loss)
            for device, loss in ((topology.devices[key], loss) for key, loss in topology.losses(target.devices).items())
        ]
        lost_nodes = {device.node for device in lost}
        failed = frozenset(member for member, name in members.items() if name in lost_nodes)
        predictor = Predictor(reader)
        outcomes, votes = predictor.outcomes(failed), predictor.votes_without(failed)
        counts = Counter(vm.outcome for vm in outcomes)
        return FailureImpact(
            kind=target.kind,
            name=target.name,
            nodes=sorted(members[member] for member in failed),
            nodes_without_place=sorted(set(members.values()) - {device.node for device in topology.devices.values()}),
            quorum=votes.has_quorum,
            spare_vote=votes.has_spare,
            vms_down=counts["stays-off"] + counts["hangs"],
            vms_restarting=counts["restarts"],
            vms_losing_standby=counts["loses-standby"],
            lost_devices=sorted(lost, key=lambda device: (get_args(Loss).index(device.loss), device.rack, device.name)),
            customers=_affected_customers(reader, outcomes),
            outcomes=sorted(outcomes, key=lambda vm: (get_args(Outcome).index(vm.outcome), vm.vm)),
        )
