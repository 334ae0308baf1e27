"""Finds the interfaces of a node's VMs that need a meter on the host, and the accounts that their bytes go to."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby
from typing import Final, NamedTuple

from msgspec.structs import replace

from girginosvm.core.host.network_types import MeterSpec, SharedSpeed
from girginosvm.core.host.vm_types import Counters
from girginosvm.features.tenants.usage.present import IS_BILLED, OPEN_MS
from girginosvm.features.tenants.usage.traffic import Account, day_start_ms
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.versions import since

_OF_VMS_IN_VPCS: Final = """SELECT vm.id AS vm, tap, n.kind IS 'vpc' AS is_in_vpc,
  ifnull(n.kind = 'vpc' AND n.gateway <> '', 0) AS has_gateway,
  EXISTS (SELECT 1 FROM project WHERE name = vm.project AND customer IS NOT NULL) AS is_sold
  FROM vm CROSS JOIN vm_nic ON vm_nic.vm = vm.id LEFT JOIN network n ON n.id = vm_nic.network WHERE vm.node = ?
  AND EXISTS (SELECT 1 FROM vm_nic i JOIN network v ON v.id = i.network WHERE i.vm = vm.id AND v.kind = 'vpc')
  ORDER BY vm.id, vm_nic.n"""
_OWNERS: Final = f"""SELECT i.object, i.customer, i.project, i.plan
  FROM vm CROSS JOIN usage_interval i ON i.object = vm.id AND i.until_ms = {OPEN_MS}
  WHERE vm.node = ? AND {IS_BILLED}"""


class _Interface(Record, frozen=True, kw_only=True):
    vm: str
    tap: str
    is_in_vpc: bool
    has_gateway: bool
    is_sold: bool


class Metering(NamedTuple):
    """What a node needs to count. ``vpc_taps`` has the VM of each tap in a VPC, whose own counters are not used."""

    vpc_taps: dict[str, str]
    spec: MeterSpec
    accounts: dict[str, Account]


def load_metering(reader: Reader, node: str, now_ms: int) -> Metering:
    """Return the meters and the present accounts of the VMs of a node."""
    interfaces, today_ms = reader.load(_Interface, _OF_VMS_IN_VPCS, (node,)), day_start_ms(now_ms)
    accounts = {
        row["object"]: Account(today_ms, row["customer"], row["project"], row["plan"])
        for row in reader.all(_OWNERS, (node,))
    }
    return Metering({each.tap: each.vm for each in interfaces if each.is_in_vpc}, _spec(reader, interfaces), accounts)


@since(level=4, before=lambda *_: MeterSpec())
def _spec(reader: Reader, interfaces: list[_Interface]) -> MeterSpec:
    """Each interface has the VM's speed. Tenants can add those in VPCs, so these must add nothing to its sum.

    Below level 4 the node can return to a release that would leave these rules in force.
    """
    speeds = []
    for vm, group in groupby((each for each in interfaces if each.is_sold), key=lambda each: each.vm):
        own = list(group)
        if len(own) > 1 and (mbit_s := get_options(reader, vm).effective_limits.network_mbit_s):
            sold = max(1, sum(not each.is_in_vpc for each in own))
            speeds.append(SharedSpeed(tuple(each.tap for each in own), sold * mbit_s))
    return MeterSpec(tuple(each.tap for each in interfaces if each.has_gateway), tuple(speeds))


def with_gateways(
    counters: Mapping[str, Counters], vpc_taps: Mapping[str, str], at_gateways: Mapping[str, tuple[int, int]]
) -> dict[str, Counters]:
    """Add the counters at the gateways as further interfaces: one for each direction, since each begins again alone."""
    result = dict(counters)
    for tap, (received, sent) in at_gateways.items():
        if own := result.get(vpc_taps[tap]):
            added = (f"{tap} from gateway", received, 0), (f"{tap} to gateway", 0, sent)
            result[vpc_taps[tap]] = replace(own, interfaces=(*own.interfaces, *added))
    return result
