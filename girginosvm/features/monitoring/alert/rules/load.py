"""Rules about the load of nodes and VMs. They are off until a user switches them on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, Literal, NamedTuple

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.records import open_alerts
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command
from girginosvm.features.monitoring.alert.rules.vms import vm_reference
from girginosvm.features.shared import selector
from girginosvm.state.records import Database, Record

_MAX_VM_ALERTS: Final = 100
_AMONG: Final = "IN (SELECT value FROM json_each(?1))"
_NODES: Final = f"SELECT id, name, id AS node FROM node WHERE id {_AMONG} ORDER BY name, id"
# A VM that is switched off has no load, which is not the same as an unknown one.
_VMS: Final = f"""SELECT id, name, node, project FROM vm WHERE id {_AMONG} AND doomed = ''
  AND NOT EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = vm.id AND f.state IN ('stopped', 'crashed'))
  AND {{selected}}
  AND id NOT IN ({TEMPORARY_VMS}) ORDER BY name, id"""


class Watched(NamedTuple):
    """What a rule watches: the field ``figure`` of the present load. ``text`` takes ``name`` and ``percent``."""

    resource: Literal["node", "vm"]
    figure: str
    threshold: int  # unless a user changes it
    description: Message
    text: Callable[[str, int], Message]


class Limit(NamedTuple):
    """The threshold of a rule in percent, and the tag of the VMs that it watches; empty: all."""

    threshold: int
    tag: str


class _Subject(Record, frozen=True, kw_only=True):
    id: str
    name: str
    node: str
    project: str = ""


WATCHED: Final = {
    "node-cpu": Watched(
        "node",
        "cpu_percent",
        90,
        phrase("the CPU load of a node is high"),
        lambda name, percent: phrase(
            "the CPU load of node {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "node-memory": Watched(
        "node",
        "memory_percent",
        90,
        phrase("a node uses most of its memory"),
        lambda name, percent: phrase(
            "the memory use of node {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "node-io-wait": Watched(
        "node",
        "io_wait_percent",
        20,
        phrase("the I/O wait of a node is high"),
        lambda name, percent: phrase(
            "the I/O wait of node {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "node-steal": Watched(
        "node",
        "steal_percent",
        10,
        phrase("the steal time of a node that is itself a VM is high"),
        lambda name, percent: phrase(
            "the steal time of node {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "vm-cpu": Watched(
        "vm",
        "cpu_percent",
        90,
        phrase("the CPU load of a VM is high"),
        lambda name, percent: phrase(
            "the CPU load of VM {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "vm-memory": Watched(
        "vm",
        "memory_percent",
        90,
        phrase("a guest reports that it uses most of its memory"),
        lambda name, percent: phrase(
            "the memory use of VM {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "vm-io-wait": Watched(
        "vm",
        "io_wait_percent",
        50,
        phrase("the I/O wait of a VM is high"),
        lambda name, percent: phrase(
            "the I/O wait of VM {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
    "vm-steal": Watched(
        "vm",
        "steal_percent",
        10,
        phrase("the steal time of a VM is high: it waits for a processor of its node"),
        lambda name, percent: phrase(
            "the steal time of VM {name} has reached the threshold of {percent} %", name=name, percent=percent
        ),
    ),
}


def default_limit(rule: str) -> Limit | None:
    """Return the limit of a rule unless a user changes it, or None if the rule is not about load."""
    return Limit(WATCHED[rule].threshold, "") if rule in WATCHED else None


def limit_of(db: Database, rule: str) -> Limit:
    """Return the limit of a rule about load, with what users have changed."""
    row = db.one("SELECT threshold, tag FROM alert_limit WHERE name = ?", (rule,)) or {}
    return Limit(row.get("threshold") or WATCHED[rule].threshold, row.get("tag") or "")


def _top_command(watched: Watched) -> str:
    return f"girginosvm vm top --sort {watched.figure.removesuffix('_percent').replace('_', '-')}"


def _advice(watched: Watched, subject: _Subject) -> Message:
    if watched.resource == "node":
        if watched.figure == "steal_percent":
            return phrase("this host is itself a VM: give it more processor time on its hypervisor")
        return phrase("find the busiest VMs, and move one: {command}", command=_top_command(watched))
    reference = vm_reference(subject.project, subject.name)
    if watched.figure == "steal_percent":
        return phrase("move the VM to a node that is less busy: girginosvm vm migrate {vm}", vm=reference)
    if watched.figure == "io_wait_percent":
        return command("girginosvm vm top --sort disk")
    return phrase("look at the guest's processes, or enlarge the VM: girginosvm vm show {vm}", vm=reference)


def _find(rule: str, situation: Situation) -> Iterator[Cause]:
    """An alert whose load is unknown stays as it is. Its text has no measurement, so it is written only once."""
    db, now_ms, watched = situation.db, situation.now_ms, WATCHED[rule]
    loads, alerts, limit = situation.high_loads.get(rule), open_alerts(db, rule), limit_of(db, rule)
    lasting = loads.lasting(now_ms) if loads else {}
    unknown = [key for key in alerts if loads is None or loads.is_unknown(key, now_ms)]
    keys = msgspec.json.encode([*lasting, *unknown]).decode()
    vms = selector.condition(selector.Selector(everything=not limit.tag, tags=(limit.tag,)))
    sql, params = _NODES, [keys]
    if watched.resource != "node":
        sql, params = _VMS.format(selected=vms.sql), [keys, *map(str, vms.values)]
    for subject in db.load(_Subject, sql, params):
        was_over = subject.id not in lasting and alerts[subject.id].cleared_ms > 0
        yield Cause(
            resource=watched.resource,
            object=subject.id,
            name=subject.name,
            node=subject.node,
            message=watched.text(subject.name, limit.threshold),
            advice=_advice(watched, subject),
            since_ms=lasting.get(subject.id, 0),
            is_hidden=was_over or situation.is_excused(subject.node),
        )


def _rule(name: str, watched: Watched) -> Rule:
    rule = Rule(
        name=name,
        description=watched.description,
        severity="warning",
        delay_s=600,
        find=partial(_find, name),
        overview="girginosvm node list",
        interval_s=10,
        is_enabled=False,
        counts_delay=True,
    )
    if watched.resource == "node":
        return rule
    return msgspec.structs.replace(rule, overview=_top_command(watched), limit=_MAX_VM_ALERTS)


RULES: Final = tuple(_rule(name, watched) for name, watched in WATCHED.items())
