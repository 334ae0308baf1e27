"""Turns the ranks in which a host has started its VMs into our start order, which links pairs of VMs."""

from __future__ import annotations

import math

import msgspec

from girginosvm.core.converter.settings import StartPlace
from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.requesters import attribute_events
from girginosvm.features.vm.start_order.plan import DEFAULT_TIMEOUT_S
from girginosvm.features.vm.start_order.records import links_of
from girginosvm.features.vm.start_order.service import remove_link, set_link
from girginosvm.state.event_buffer import Subject
from girginosvm.state.tx import Tx


def join_start_order(tx: Tx, vm: str, host: str, place: StartPlace, operation: str) -> tuple[Message, ...]:
    """Put a VM between the nearest ranks that were imported from its host. Returns a remark if that is not possible."""
    imported = tx.mapping(
        "SELECT id, task -> 'start_order' FROM ended_import WHERE task ->> 'state' = 'done' "
        "AND task -> 'start_order' NOTNULL AND instr(task ->> '$.origin.url', ? || '/') = 1 "
        "AND id IN (SELECT id FROM vm WHERE doomed = '') ORDER BY id",
        (host,),
    )
    places = {other: msgspec.json.decode(text, type=StartPlace) for other, text in imported.items()}
    places[vm] = place
    ranks = {other: math.inf if each.rank is None else each.rank for other, each in places.items()}
    lower = max((rank for rank in ranks.values() if rank < ranks[vm]), default=None)
    higher = min((rank for rank in ranks.values() if rank > ranks[vm]), default=None)
    before, after = ([other for other in ranks if ranks[other] == rank] for rank in (lower, higher))
    for other in after:
        attribute_events(tx, operation, Subject("vm", other))
    try:
        with tx.savepoint():
            for link in [link for other in after for link in links_of(tx, other) if link.awaited in before]:
                if (link.ready, link.delay_s) == ("running", places[link.awaited].delay_s):  # else it is a user's
                    remove_link(tx, link)
            for later, earlier in (*((vm, other) for other in before), *((other, vm) for other in after)):
                delay_s = places[earlier].delay_s
                set_link(tx, later, earlier, ready="running", delay_s=delay_s, timeout_s=DEFAULT_TIMEOUT_S + delay_s)
    except Problem:
        return (phrase("the start order is not taken over: it would be too long, or link VMs that must not be linked"),)
    return ()
