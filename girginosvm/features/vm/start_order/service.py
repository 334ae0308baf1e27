"""Changes the start order, for its commands, for `vm set`, and when VMs come, go or change their owner."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Forbidden, Invalid, Problem, field_error
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.vm.expected_vm.lost_settings import is_lost
from girginosvm.features.vm.start_order.plan import DEFAULT_TIMEOUT_S, MAX_AWAITED, MAX_CHAIN, MAX_TIMEOUT_S
from girginosvm.features.vm.start_order.records import Link, chain_length, generations, links_of, name_of
from girginosvm.features.vm.vm.records import find_vm, nics_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

_READY: Final = re.compile(r"agent|running|tcp:([1-9][0-9]{0,4})")
_MAX_PORT: Final = 65535


class SavedLink(msgspec.Struct, frozen=True, kw_only=True):
    """A link as a backup or a joining node has it."""

    awaited: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f-]{1,64}$")]
    awaited_name: Annotated[str, msgspec.Meta(max_length=63)]
    ready: str
    delay_s: Annotated[int, msgspec.Meta(ge=0, le=MAX_TIMEOUT_S)]
    timeout_s: Annotated[int, msgspec.Meta(ge=1, le=MAX_TIMEOUT_S)]


def parse_ready(text: str) -> str:
    """Return a condition as it is stored. A bare number is a TCP port. Raises Invalid ``body-invalid``."""
    ready = text.strip().lower()
    match = _READY.fullmatch(f"tcp:{ready}" if ready.isdigit() else ready)
    if match is None or int(match[1] or 0) > _MAX_PORT:
        detail = phrase(
            "{ready} is not a valid condition: use agent, running, or tcp:PORT with a port from 1 to 65535",
            ready=repr(text),
        )
        raise Invalid("body-invalid", detail, errors=(field_error("/ready", detail),))
    return match[0]


def set_link(
    tx: Tx, vm: str, awaited: str, *, ready: str | None = None, delay_s: int | None = None, timeout_s: int | None = None
) -> Link:
    """Let a VM start after another one. What is None stays as it is, or gets its default in a new link."""
    row, other = get_vm(tx, vm, allow_deleting=False), get_vm(tx, awaited, allow_deleting=False)
    before = next((link for link in links_of(tx, vm) if link.awaited == awaited), None)
    new = Link(vm=vm, awaited=awaited, awaited_name=other.name, ready="agent", delay_s=0, timeout_s=DEFAULT_TIMEOUT_S)
    given = {"ready": ready if ready is None else parse_ready(ready), "delay_s": delay_s, "timeout_s": timeout_s}
    link = msgspec.structs.replace(before or new, **{key: value for key, value in given.items() if value is not None})
    if link.delay_s >= link.timeout_s:
        detail = phrase(
            "the delay of {delay_s} s must be shorter than the time limit of {timeout_s} s, which includes it",
            delay_s=link.delay_s,
            timeout_s=link.timeout_s,
        )
        raise Invalid("body-invalid", detail, errors=(field_error("/delay_s", detail),))
    if ready and link.ready.startswith("tcp:") and not nics_of(tx, awaited):
        detail = phrase("cannot probe a TCP port of VM {name}: it has no network interface", name=other.name)
        raise Invalid("body-invalid", detail, errors=(field_error("/ready", detail),))
    _store(tx, link)
    text = event_text("vm.start-order-set", name=row.name, other=other.name, ready=link.ready, limit=link.timeout_s)
    tx.event("vm.start-order-set", "vm", vm, text)
    return link


def remove_link(tx: Tx, link: Link, event: str = "vm.start-order-removed") -> None:
    """Delete a link. ``event`` is the code of the text that says why."""
    text = event_text(event, name=name_of(tx, link.vm), other=link.awaited_name)
    tx.execute("DELETE FROM start_order WHERE vm = ? AND awaited = ?", (link.vm, link.awaited))
    tx.event(".".join(event.split(".")[:2]), "vm", link.vm, text)


def replace_links(tx: Tx, vm: str, awaited: Sequence[str]) -> None:
    """Let a VM start after these VMs and no others. The links that it has already keep their conditions."""
    if tx.actor.role is Role.BILLING:
        raise Forbidden("permission-missing", phrase("the role billing cannot change the start order"))
    before = {link.awaited: link for link in links_of(tx, vm)}
    for link in (link for link in before.values() if link.awaited not in awaited):
        remove_link(tx, link)
    for other in (other for other in dict.fromkeys(awaited) if other not in before):
        set_link(tx, vm, other)


def _store(tx: Tx, link: Link) -> None:
    """Write a link, or raise Conflict if the start order cannot have it."""
    name = name_of(tx, link.vm)
    if link.vm == link.awaited:
        raise Conflict("start-order-cycle", phrase("VM {name} cannot start after itself", name=name))
    if cycle := _cycle(tx, link):
        known = (link.vm, link.awaited) if tx.actor.is_confined else cycle  # others may be in other projects
        names = " → ".join(name_of(tx, vm) if vm in known else "…" for vm in cycle)
        detail = phrase("these VMs would wait for each other: {cycle}", cycle=names)
        raise Conflict("start-order-cycle", detail, hint="girginosvm vm list --start-order")
    if _has_two_owners(tx, link):
        detail = phrase(
            "VM {name} cannot start after VM {other}: they do not belong to the same customer",
            name=name,
            other=link.awaited_name,
        )
        raise Conflict("start-order-refused", detail)
    if sum(each.awaited != link.awaited for each in links_of(tx, link.vm)) >= MAX_AWAITED:
        detail = phrase("VM {name} can start after at most {count} VMs", name=name, count=MAX_AWAITED)
        raise Conflict("start-order-refused", detail)
    if chain_length(tx, link.vm, "vm") + 2 + chain_length(tx, link.awaited, "awaited") > MAX_CHAIN:
        detail = phrase("a start order can have at most {count} VMs in a row", count=MAX_CHAIN)
        raise Conflict("start-order-refused", detail, hint="girginosvm vm list --start-order")
    tx.execute("DELETE FROM start_order WHERE vm = ? AND awaited = ?", (link.vm, link.awaited))
    tx.insert("start_order", **msgspec.structs.asdict(link))


def _cycle(tx: Tx, link: Link) -> list[str]:
    """Return the VMs of the cycle that a link would close, with its own VM at both ends; or nothing."""
    steps = [{link.awaited: link.vm}, *generations(tx, link.awaited, "awaited")]
    length = next((number + 1 for number, step in enumerate(steps) if link.vm in step), 0)
    path = [link.vm] if length else []
    for step in reversed(steps[:length]):
        path.insert(0, step[path[0]])
    return path


def _has_two_owners(tx: Tx, link: Link) -> bool:
    return find_vm(tx, link.awaited) is not None and customer_of_vm(tx, link.vm) != customer_of_vm(tx, link.awaited)


def restore_link(tx: Tx, vm: str, saved: SavedLink) -> Message | None:
    """Give a link back to a VM. The other VM may come later. Returns a remark if the link no longer fits."""
    other = find_vm(tx, saved.awaited)
    values = {**msgspec.structs.asdict(saved), "awaited_name": other.name if other else saved.awaited_name}
    try:
        _store(tx, Link(vm=vm, **{**values, "ready": parse_ready(saved.ready)}))
    except Problem:  # its text may name the VM of another customer
        return phrase("it lacks a part of its start order, which no longer fits the other VMs")
    return None


def copy_link(tx: Tx, row: dict[str, Any]) -> None:
    """Store the link of a clone, or of a VM whose node joins the cluster, unless it does not fit."""
    try:
        saved = msgspec.convert(row, SavedLink)
    except msgspec.ValidationError as error:
        raise Invalid("body-invalid", phrase("a row does not fit the table {table}", table="start_order")) from error
    restore_link(tx, row["vm"], saved)


def forget_vm(tx: Tx, vm: str) -> None:
    """Delete the links of a VM that is removed. Others keep theirs to it if it is lost, since it may be restored."""
    tx.execute("DELETE FROM start_order WHERE vm = ?", (vm,))
    if not is_lost(tx, vm):
        for link in tx.load(Link, "SELECT * FROM start_order WHERE awaited = ? ORDER BY vm", (vm,)):
            remove_link(tx, link, "vm.start-order-ended.deleted")


def check_changed_vms(tx: Tx, command: Command) -> None:
    """Follow the new names of VMs, and delete the links between VMs that now have different customers."""
    tx.execute(
        "UPDATE start_order SET awaited_name = ifnull((SELECT name FROM vm WHERE id = awaited), awaited_name) "
        "WHERE awaited IN (SELECT id FROM start_order_check)"
    )
    for link in tx.load(
        Link,
        "SELECT * FROM start_order WHERE vm IN (SELECT id FROM start_order_check) "
        "OR awaited IN (SELECT id FROM start_order_check) ORDER BY vm, awaited",
    ):
        if _has_two_owners(tx, link):
            remove_link(tx, link, "vm.start-order-ended.customer")
    tx.execute("DELETE FROM start_order_check WHERE true")
