"""What a second site must bring back. The ledger follows the requests and the files at the destinations, and reads
neither a database nor the content of a ``vm.json``.

A *medium* is what holds the files: a destination, or the disk that takes turns with the one at a destination.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from girginosvm.features.backup.vm_backup.manifest import MANIFEST_FILE
from tests.simulation.walk.stored_chunks import file_chunks


class State(NamedTuple):
    """A VM at one moment. ``addresses`` has that of each interface, and ``data`` the marker of each disk."""

    name: str
    addresses: tuple[str, ...]
    data: tuple[str, ...]
    is_on: bool

    @property
    def claims(self):
        """What only one VM can have."""
        return {self.name, *self.addresses}

    def __repr__(self):
        return f"<{' '.join((self.name, *self.addresses, *map(str, self.data), 'on' if self.is_on else 'off'))}>"


class Backup(NamedTuple):
    """A later one has a higher ``number``."""

    number: int
    state: State

    def __repr__(self):
        return f"#{self.number}{self.state}"


@dataclass
class Vm:
    """``told`` has the media that must know of the VM's deletion. ``misled`` has those that may still have a record of
    a deletion which a restore has taken back."""

    id: str
    state: State
    is_deleted: bool = False
    backups: dict[str, Backup] = field(default_factory=dict)
    told: set[str] = field(default_factory=set)
    misled: set[str] = field(default_factory=set)

    def __str__(self):
        return f"{'the deleted ' * self.is_deleted}{self.state.name} ({self.id[-8:]})"


class Snapshot(NamedTuple):
    place: tuple[str, str]
    name: str
    vm: str
    backup: str

    @property
    def destination(self):
        return self.place[0]


class Fate(NamedTuple):
    """What the surviving destinations say about a VM.

    ``intact`` is its newest backup that can be restored. ``learned`` has the newest one whose settings can be read, and
    the newer ones that the second site may have scanned before they were lost.
    """

    vm: Vm
    intact: Backup | None
    learned: list[Backup]
    has_files: bool
    is_readable: bool
    must_stay_away: bool
    may_stay_away: bool

    def __str__(self):
        away = "must" if self.must_stay_away else "may" if self.may_stay_away else "must not"
        return f"{self.vm} {away} stay away; intact: {self.intact}; learned: {self.learned}"


class Ledger:
    """``happened`` counts the events, and the situations that they have brought about."""

    def __init__(self, archive):
        self._archive, self.vms, self.happened = archive, {}, Counter()
        self._count, self._seen, self._mounted = 0, set(), {}

    @property
    def living(self):
        return [vm for vm in self.vms.values() if not vm.is_deleted]

    def medium(self, destination):
        return f"{destination} {self._mounted.get(destination, 0)}"

    def swap(self, destination):
        self._mounted[destination] = 1 - self._mounted.get(destination, 0)

    def snapshots(self, destinations):
        return [
            Snapshot(place, name, place[1].rpartition("/")[2].partition(".")[0], saved.backup)
            for place, snapshots in self._archive.repositories.items()
            if place[0] in destinations
            for name, saved in snapshots.items()
        ]

    def is_intact(self, snapshot):
        return self._archive.damage.is_intact(snapshot.place, snapshot.name)

    def is_readable(self, snapshot):
        damage, saved = self._archive.damage, self._archive.repositories[snapshot.place][snapshot.name]
        return file_chunks(saved, [MANIFEST_FILE]).isdisjoint(damage.unreadable(snapshot.place))

    def observe(self, destinations, watched):
        """Book the new backups, before any VM changes again. The second site scans the destinations ``watched``."""
        for snapshot in self.snapshots(destinations):
            vm = self.vms[snapshot.vm]
            if snapshot.backup not in vm.backups:
                disks = self._archive.repositories[snapshot.place][snapshot.name].disks
                assert tuple(disks.values()) == vm.state.data, f"a backup of {vm} has the data {disks}"
                self._count += 1
                vm.backups[snapshot.backup] = Backup(self._count, vm.state)
            if snapshot.destination in watched and self.is_readable(snapshot):
                self._seen.add(snapshot.backup)

    def tell(self, destination, vms):
        """The first site had reason and time to bring the fate of these VMs to a destination."""
        medium, present = self.medium(destination), {each.vm for each in self.snapshots([destination])}
        for vm in vms:
            if vm.is_deleted:
                vm.misled.add(medium)
                vm.told |= {medium} if vm.id in present else set()
            elif vm.id in present:
                vm.misled.discard(medium)

    def fates(self, destinations, watched):
        """``watched`` are all destinations that the second site has ever scanned."""
        snapshots, media = self.snapshots(destinations), set(map(self.medium, destinations))
        fates = {}
        for vm in self.vms.values():
            own = [each for each in snapshots if each.vm == vm.id]
            intact = max((vm.backups[each.backup] for each in own if self.is_intact(each)), default=None)
            readable = max((vm.backups[each.backup] for each in own if self.is_readable(each)), default=None)
            seen = [each for id_, each in vm.backups.items() if id_ in self._seen and (not readable or each > readable)]
            fates[vm.id] = Fate(
                vm=vm,
                intact=intact,
                learned=[*filter(None, [readable]), *seen],
                has_files=bool(own),
                is_readable=readable is not None,
                must_stay_away=vm.is_deleted and not vm.told.isdisjoint(media),
                may_stay_away=vm.is_deleted or not vm.misled.isdisjoint(map(self.medium, {*destinations, *watched})),
            )
        return fates
