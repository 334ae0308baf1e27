"""Turns a scan into the health of each part of a node's storage, with the pools and VMs that depend on it. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from girginosvm.core.host.disk_types import DiskScan, ScannedArray, SmartValues
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.storage.health import limits
from girginosvm.features.storage.health.findings import RULES, advice_for, rule_of, title_of
from girginosvm.features.storage.health.history import History, KnownDisk
from girginosvm.features.storage.health.layout import Layout, LocalPool
from girginosvm.features.storage.health.limits import Findings
from girginosvm.features.storage.health.records import MAX_POOLS_TEXT, MAX_TEXT, PartKind, StoragePart, worst
from girginosvm.features.storage.health.responses import PartHealth

_MAX_VMS: Final = 20
_MAX_VMS_IN_TEXT: Final = 5
_RANKS: Final = {code: rank for rank, code in enumerate(RULES)}


class Assessed(NamedTuple):
    """A part, and what does not go into the log. ``summary`` describes it if it has no findings."""

    part: StoragePart
    details: Findings
    summary: Message | str = ""
    vms: tuple[str, ...] = ()
    has_database: bool = False
    smart: SmartValues | None = None
    free_bytes: int | None = None


class Assessor:
    """``history`` includes the scan. ``reported`` is the node's last report."""

    def __init__(
        self, scan: DiskScan, history: History, layout: Layout, reported: Iterable[StoragePart], now_ms: int
    ) -> None:
        self._scan, self._history, self._layout, self._now_ms = scan, history, layout, now_ms
        self._before = {(part.kind, part.key): part.findings.split() for part in reported}

    def parts(self) -> Iterator[Assessed]:
        """Yield all parts."""
        for known in sorted(self._history.disks.values(), key=lambda known: (len(known.disk.name), known.disk.name)):
            if known.is_present or known.is_missed:
                yield self._disk(known)
        yield from map(self._array, self._scan.arrays)
        yield from map(self._pool, self._layout.pools)
        yield self._database()
        if self._scan.kernel_log_error:
            yield about_node("kernel-log-unreadable", self._scan.kernel_log_error)

    def _disk(self, known: KnownDisk) -> Assessed:
        disk = known.disk
        key = disk.key if len(disk.key) <= MAX_TEXT else hashlib.sha256(disk.key.encode()).hexdigest()
        found = limits.check_disk(known, self._scan.arrays, self._now_ms, self._before.get(("disk", key), ()))
        facts = {"model": disk.model[:MAX_TEXT], "serial": disk.serial[:MAX_TEXT], "media": disk.media}
        assessed = self._assess("disk", key, disk.name, found, known.paths, size_bytes=disk.size_bytes, **facts)
        return assessed._replace(summary=_summarize_disk(known), smart=known.smart)

    def _array(self, array: ScannedArray) -> Assessed:
        paths = [path for path, place in self._scan.places.items() if array.name in place.arrays]
        facts = {"model": array.level, "size_bytes": array.size_bytes}
        assessed = self._assess("raid", array.name, array.name, limits.check_array(array), paths, **facts)
        return assessed._replace(summary=phrase("{level} with all {count} disks", level=array.level, count=array.slots))

    def _pool(self, pool: LocalPool) -> Assessed:
        space = None if pool.is_away else self._scan.places[pool.path].space
        found = limits.check_pool(pool, space, self._before.get(("pool", pool.name), ())) if space else {}
        if pool.problem:
            found["pool-problem"] = pool.problem
        assessed = self._measured("pool", pool.name, pool.path, found, is_away=pool.is_away)
        vms = dict.fromkeys(volume.vm for volume in self._layout.volumes if volume.pool == pool.path)
        return assessed._replace(vms=tuple(vms))

    def _database(self) -> Assessed:
        space = self._scan.places[self._layout.database].space
        found = limits.check_database(space, self._before.get(("database", "database"), ())) if space else {}
        return self._measured("database", "database", self._layout.database, found)

    def _measured(self, kind: PartKind, name: str, path: str, found: Findings, *, is_away: bool = False) -> Assessed:
        place = self._scan.places[path]
        if is_away:
            return self._assess(kind, name, name, found)
        if place.lacks_device:
            found = found | {"device-lost": ""}
        if place.space is None:
            return self._assess(kind, name, name, found | {"unreadable": place.error})
        assessed = self._assess(kind, name, name, found, size_bytes=place.space.capacity_bytes)
        return assessed._replace(summary=limits.free_space(place.space), free_bytes=place.space.free_bytes)

    def _assess(
        self, kind: PartKind, key: str, name: str, found: Findings, paths: Collection[str] = (), **facts: Any
    ) -> Assessed:
        """``paths`` depend on the part."""
        paths = set(paths)
        pools = " ".join(pool.name for pool in self._layout.pools if pool.path in paths)
        if len(pools) > MAX_POOLS_TEXT:
            pools = pools[:MAX_POOLS_TEXT].rpartition(" ")[0]
        part = _with_findings(StoragePart(kind=kind, key=key, name=name, state="ok", pools=pools, **facts), found)
        return Assessed(part, found, vms=self._vms_at(paths), has_database=self._layout.database in paths)

    def _vms_at(self, paths: set[str]) -> tuple[str, ...]:
        """A logical volume need not be on all disks of its pool, but only an active one tells on which."""
        vms = []
        for volume in self._layout.volumes if paths else ():
            place = self._scan.places[volume.path]
            is_traced = place.disks or place.lacks_device
            if volume.path in paths or (not is_traced and volume.pool in paths):
                vms.append(volume.vm)
        return tuple(dict.fromkeys(vms))


def _summarize_disk(known: KnownDisk) -> Message:
    disk, smart = known.disk, known.smart
    texts: list[Message | str] = [f"{disk.model}, {format_size(disk.size_bytes)}".removeprefix(", ")]
    if smart is None:
        texts.append(phrase("a virtual disk without SMART"))
    elif disk.smart_gap == "asleep":
        texts.append(phrase("asleep; SMART had shown no problem"))
    else:
        texts.append(phrase("SMART shows no problem"))
        texts += [f"{smart.temperature_c} °C"] if smart.temperature_c else []
        if smart.used_percent is not None:
            texts.append(phrase("{percent} % of its life used", percent=smart.used_percent))
        elif disk.media in ("ssd", "nvme"):
            texts.append(phrase("its wear is unknown"))
    return clauses(texts)


def _with_findings(part: StoragePart, codes: Iterable[str]) -> StoragePart:
    ordered = sorted(set(codes), key=lambda code: (_RANKS.get(code, len(_RANKS)), code))
    return replace(part, findings=" ".join(ordered), state=worst(rule_of(code).state for code in ordered))


def about_node(code: str, detail: Message | str) -> Assessed:
    """Return the part that says what could not be examined on a node."""
    return Assessed(_with_findings(StoragePart(kind="node", key="node", name="", state="ok"), [code]), {code: detail})


def last_known(reported: Iterable[StoragePart], code: str, detail: Message | str) -> list[Assessed]:
    """Return a node's last report in place of a scan. Nothing in it is ok any more, and what was bad stays so."""
    parts = (_with_findings(part, [*part.findings.split(), code]) for part in reported if part.kind != "node")
    return [about_node(code, detail), *(Assessed(part, {}) for part in parts)]


def describe_fully(assessed: Assessed) -> Message:
    """Return the name of a part, its findings with their details, and what depends on it."""
    part, texts = assessed.part, []
    for code in part.findings.split():
        says, detail = rule_of(code).says, assessed.details.get(code)
        texts.append(phrase("{text} ({detail})", text=says, detail=detail) if detail else says)
    if part.state in ("warn", "fail"):
        if part.pools:
            texts.append(phrase("pools: {names}", names=", ".join(part.pools.split())))
        if assessed.vms:
            names, more = ", ".join(assessed.vms[:_MAX_VMS_IN_TEXT]), len(assessed.vms) - _MAX_VMS_IN_TEXT
            texts.append(
                phrase("VMs: {names} and {count} more", names=names, count=more)
                if more > 0
                else phrase("VMs: {names}", names=names)
            )
        if assessed.has_database:
            texts.append(phrase("the node's database is on it"))
    return phrase("{part}: {why}", part=title_of(part), why=clauses(texts) if texts else assessed.summary)


def to_response(assessed: Assessed, node_name: str, at: str) -> PartHealth:
    """Return a part as the API shows it."""
    part, says = assessed.part, describe_fully(assessed)
    advice = advice_for(part, node_name) if part.findings else None
    return PartHealth(
        node=node_name,
        kind=part.kind,
        name=part.name,
        state=part.state,
        findings=part.findings.split(),
        says=says.text,
        says_said=says,
        next=advice.text if advice else "",
        next_said=advice,
        model=part.model,
        serial=part.serial,
        media=part.media,
        size_bytes=part.size_bytes,
        free_bytes=assessed.free_bytes,
        smart=assessed.smart,
        pools=part.pools.split(),
        vms=list(assessed.vms[:_MAX_VMS]),
        vm_count=len(assessed.vms),
        at=at,
    )
