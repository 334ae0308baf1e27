"""Gives an imported VM the fixed addresses of its guest, and says which of them anti-spoofing would block."""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Iterator
from typing import Final, NamedTuple

from girginosvm.core.converter.guest_jobs import GuestInterface
from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.requesters import attribute_events
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.leases.changes import find_lease
from girginosvm.features.network.network.records import Interface, interfaces_of
from girginosvm.features.network.network.service import check_requested_address
from girginosvm.features.transfer.vm_import.interfaces import contains, free_address_remark
from girginosvm.features.transfer.vm_import.responses import ImportInterface
from girginosvm.features.transfer.vm_import.task import ImportTask, get_task
from girginosvm.features.vm.interface.changes import NewSettings, add_address, get_interface
from girginosvm.features.vm.interface.commands import ChangeInterface
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.event_buffer import Subject
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_MAX_WARNINGS: Final = 8


class Addresses(NamedTuple):
    """What an import shows about its addresses. ``remarks`` are those of the task, brought up to date."""

    interfaces: list[ImportInterface]
    remarks: list[Message]
    warnings: list[Message]


def assign_found(tx: Tx, vm_id: str, task: ImportTask) -> None:
    """Give the interfaces the addresses that were found, unless the user has chosen others or they are not free."""
    vm = get_vm(tx, vm_id)
    for nic in interfaces_of(tx, vm.id):
        guest = _guest_interface(task, nic)
        for address in _found(guest):
            if _version(address) not in task.address_choice(nic.n).chosen_versions:
                with contextlib.suppress(Problem), tx.savepoint():  # `describe` names the reason
                    _assign(tx, vm, get_interface(tx, vm, nic.n), guest, address)


def _assign(tx: Tx, vm: Vm, nic: Interface, guest: GuestInterface, address: str) -> None:
    if not contains(nic.network, address) or find_lease(nic, address):
        return
    _take_from_other_import(tx, vm, nic, address)
    if _replaces_primary(nic, guest, address):
        (NewSettings(address6=address) if ":" in address else NewSettings(address=address)).write(tx, vm, nic)
    else:
        add_address(tx, vm, nic, address, is_ipv6=":" in address)
    tx.check_changes(ChangeInterface(vm=vm.id))  # quotas would let the report of a node pass


def _take_from_other_import(tx: Tx, vm: Vm, nic: Interface, address: str) -> None:
    """An unfinished import of the project may have got the address as a free one. It then gets another."""
    lease = tx.one(
        "SELECT vm, nic FROM lease WHERE network = ? AND text = ? ORDER BY network, address, mac",
        (nic.network.id, address),
    )
    task = tasks.task_of(tx, lease["vm"]) if lease else None
    if lease and isinstance(task, ImportTask) and task.address_choice(lease["nic"]).is_free:
        other = get_vm(tx, lease["vm"])
        held = get_interface(tx, other, lease["nic"])
        if other.project == vm.project and address not in _found(_guest_interface(task, held)):
            attribute_events(tx, get_task(tx, vm.id).operation, Subject("vm", other.id))
            NewSettings(address="auto").write(tx, other, held)


def _replaces_primary(nic: Interface, guest: GuestInterface, address: str) -> bool:
    """The primary address stays if the guest uses it, too: as a fixed one, by DHCP, or by SLAAC."""
    if guest.is_dhcp or (":" in address and nic.network.slaac):
        return False
    return (nic.address6 if ":" in address else nic.address) not in (find_lease(nic, each) for each in _found(guest))


def _guest_interface(task: ImportTask, nic: Interface) -> GuestInterface:
    known = task.guest_network.interfaces if task.guest_network else ()
    return next((each for each in known if each.mac == nic.mac), GuestInterface(nic=nic.n, source_nic=0, mac=nic.mac))


def _found(guest: GuestInterface) -> list[str]:
    return [address.partition("/")[0] for address in guest.addresses]


def _version(address: str) -> int:
    return 6 if ":" in address else 4


def describe(reader: Reader, vm: str, name: str, task: ImportTask) -> Addresses:
    """Compare the interfaces of the VM with the guest's settings. ``name`` is that by which commands find the VM."""
    shown = Addresses([], list(task.remarks), [])
    for nic in interfaces_of(reader, vm):
        guest, choice = _guest_interface(task, nic), task.address_choice(nic.n)
        found = _found(guest)
        blocked = [address for address in found if prefixes(nic.network) and not find_lease(nic, address)]
        guess = free_address_remark(choice.source_nic, nic.network)
        is_known = guest.is_dhcp or any(_version(address) == 4 for address in found) or not choice.is_free
        if is_known and task.address_choices and guess in shown.remarks:
            shown.remarks.remove(guess)
        taken = [each for each in found if find_lease(nic, each) and _version(each) not in choice.chosen_versions]
        if taken:
            note = phrase(
                "interface {number} has got {addresses} from the guest", number=nic.n, addresses=", ".join(taken)
            )
            shown.remarks.append(note)
        shown.warnings.extend(_warnings(reader, name, nic, guest, blocked[:_MAX_WARNINGS]))
        shown.interfaces.append(
            ImportInterface(
                number=nic.n,
                network=nic.network.name,
                addresses=nic.assigned,
                blocked_addresses=tuple(blocked),
                is_unconfirmed=bool(nic.address) and not is_known,
            )
        )
    return shown


def _warnings(
    reader: Reader, name: str, nic: Interface, guest: GuestInterface, blocked: list[str]
) -> Iterator[Message]:
    replaced: set[int] = set()  # a second `vm nic set` would undo the first
    for address in blocked:
        command = f"girginosvm vm address create {name} {address} --nic {nic.n}"
        change = f"girginosvm vm nic set {name} --nic {nic.n} --address{'6' if ':' in address else ''} {address}"
        if not contains(nic.network, address):
            advice = phrase(
                "network {network} does not have it; change it in the guest, or run after the import: {command}",
                network=nic.network.name,
                command=f"{change} --network NETWORK",
            )
        else:
            if _version(address) not in replaced and _replaces_primary(nic, guest, address):
                replaced.add(_version(address))
                command = change
            advice = _advice(reader, nic, address, command)
        yield phrase(
            "the guest's fixed address {address} is blocked on interface {number}: {advice}",
            address=address,
            number=nic.n,
            advice=advice,
        )


def _advice(reader: Reader, nic: Interface, address: str, command: str) -> Message:
    try:
        if ":" not in address:
            check_requested_address(reader, nic.network, address)
    except Problem as problem:
        number, network = int(ipaddress.IPv4Address(address)), nic.network
        if network.range_start <= number <= network.range_end:
            return phrase("{reason}; make it available, then run: {command}", reason=problem.cause, command=command)
        option = "--range-start" if number < network.range_start else "--range-end"
        return phrase(
            "{reason}; run: {first}; then: {command}",
            reason=problem.cause,
            first=f"girginosvm net set {network.name} {option} {address}",
            command=command,
        )
    assigned = ", ".join(nic.assigned) or "-"
    return phrase("the interface has {addresses}; run: {command}", addresses=assigned, command=command)
