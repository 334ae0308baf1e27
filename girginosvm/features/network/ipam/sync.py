"""Commands that bring the assigned addresses in line with what the hosts see. None takes an address from a VM."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Invalid
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.differences import Difference, SeenAddress, find_differences
from girginosvm.features.network.ipam.reservations import record_event, reserve
from girginosvm.features.network.network import reservations
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import Network, all_networks
from girginosvm.state.tx import Tx

MAX_SEEN: Final = 1200  # in one log entry
OptionalNetwork = Annotated[str, field("Only this network.", resource="network", max_length=63)]
DryRun = Annotated[bool, field("List the differences, and change nothing.")]


class Comparison(msgspec.Struct, frozen=True):
    """``incomplete`` says why differences may be missing, such as an unreachable node."""

    complete: bool
    found: int
    corrected: int
    incomplete: tuple[str, ...]
    differences: list[Difference]


class SeenAddresses(msgspec.Struct, frozen=True):
    """What one host sees."""

    addresses: list[SeenAddress]


@action(
    "GET /v1/leases/seen",
    permission="network.change",
    summary="List the addresses that the connected node sees in use",
    response=SeenAddresses,
)
class ListSeenAddresses(AgentRequest, frozen=True, kw_only=True):
    """Nodes ask each other for it."""

    network: OptionalNetwork = ""
    scans: Annotated[bool, field("Also ask for each address on the bridges.")] = False


@action(
    "POST /v1/leases/sync",
    cli="ipam sync",
    permission="network.change",
    summary="Reserve the addresses that other VMs and devices use",
    audit="compare the assigned addresses with the hosts",
    response=Comparison,
    levels=(2,),
)
class SyncAddresses(Command, frozen=True, kw_only=True):
    """All nodes ask the guest agents of their VMs, including unmanaged VMs. Bridged networks are scanned with ARP: the
    first 1,024 addresses of each range. Other differences are only listed; see `net address repair`."""

    network: OptionalNetwork = ""
    dry_run: DryRun = False

    def apply(self, tx: Tx) -> Comparison:
        raise Invalid("not-looked-up", phrase("the node that receives this request has to ask the hosts first"))


@action(
    "POST /v1/leases/repair",
    cli="ipam repair",
    permission="network.change",
    summary="Correct the list of assigned and reserved addresses",
    audit="repair the assigned addresses",
    response=Comparison,
    levels=(2,),
    examples=("girginosvm net address repair --dry-run",),
)
class RepairAddresses(SyncAddresses, frozen=True, kw_only=True):
    """Does what `net address sync` does, and also restores missing leases. If all nodes answer, it releases the
    addresses that `net address sync` has reserved for devices that are now gone. No VM loses an address.
    """


@action(
    "POST /v1/leases/compare",
    permission="network.report",
    summary="Compare the assigned addresses with those that were seen",
    audit="compare the assigned addresses with the hosts",
    response=Comparison,
    levels=(2,),
)
class CompareAddresses(Command, frozen=True, kw_only=True):
    """Sent by the node that received the request of a user."""

    network: OptionalNetwork = ""
    dry_run: DryRun = False
    repairs: Annotated[bool, field("Also release unused addresses and restore missing leases.")] = False
    seen: Annotated[
        tuple[SeenAddress, ...],
        field("The addresses that were seen, except those that match a lease.", max_length=MAX_SEEN),
    ] = ()
    incomplete: Annotated[tuple[str, ...], field("Why the list of seen addresses may be incomplete.")] = ()

    def apply(self, tx: Tx) -> Comparison:
        differences = [
            msgspec.structs.replace(difference, result=self._correct(tx, network, difference))
            for network in all_networks(tx)
            if self.network in ("", network.id)
            for difference in list(find_differences(tx, network, self.seen, is_complete=not self.incomplete))
        ]
        corrected = sum(difference.result != "none" for difference in differences)
        return Comparison(not self.incomplete, len(differences), corrected, self.incomplete, differences)

    def _correct(self, tx: Tx, network: Network, difference: Difference) -> str:
        text, mac = difference.address, difference.mac
        if difference.kind == "unassigned" and not self.dry_run:
            reserve(tx, network, text, mac=mac, note=difference.vm)
            return "reserved"
        if self.dry_run or not self.repairs or difference.kind in ("conflict", "guest-differs"):
            return "none"
        if difference.kind == "missing-lease":
            networks.recreate_lease(tx, mac, text)
            record_event(tx, "network.restored", network, text)
            return "restored"
        if difference.kind == "unused-lease":
            networks.delete_unused_lease(tx, network.id, mac, text)
        else:
            reservations.release(tx, network.id, text)
        record_event(tx, "network.released", network, text)
        return "released"
