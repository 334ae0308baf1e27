"""Finds the name, the addresses and the ports that a VM had last, and decides who gets those that several VMs had."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines
from girginosvm.features.backup.second_site.absent_vms import newest_backup
from girginosvm.features.backup.second_site.known_vms import KnownVm
from girginosvm.features.backup.second_site.records import Mapping
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.network.ipam.port_forward_ports import SavedRange, overlapping
from girginosvm.features.network.network.leases import former
from girginosvm.features.network.network.records import Network, network_named
from girginosvm.features.vm.expected_vm.records import find_expected
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.state.records import Database
from girginosvm.state.saved_settings import Settings

FORWARD_TABLES: Final = ("port_forward", "port_forward_range")
_RESERVED: Final = """SELECT nic, mac, text, position, name FROM (SELECT nic, mac, text, position, network FROM lease
  WHERE vm = ?1 UNION ALL SELECT nic, mac, text, position, network FROM lease6 WHERE vm = ?1)
  JOIN network ON network.id = network ORDER BY nic, position, text"""


class Claim(NamedTuple):
    """Something that only one VM can have. ``scope`` is its project, the name of its network here, or its protocol."""

    kind: Literal["name", "address", "mac", "port", "external-id"]
    scope: str
    text: str
    ports: range = range(0)

    @property
    def keys(self) -> Iterable[tuple[str, str, str | int]]:
        """Two claims conflict if they have a key in common."""
        return ((self.kind, self.scope, each) for each in self.ports or (self.text,))

    @property
    def what(self) -> Message:
        """The claim as a part of a sentence."""
        return {
            "name": phrase("the name {value}", value=self.text),
            "address": phrase("the address {value}", value=self.text),
            "mac": phrase("the MAC address {value}", value=self.text),
            "port": phrase("the port forward {value}", value=self.text),
            "external-id": phrase("the external ID {value}", value=self.text),
        }[self.kind]


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM had at the time ``at_ms``, which is the last one of which this cluster knows; 0 if there is none.

    ``spec`` has the last complete settings, which may be older than the other fields.
    """

    name: str
    project: str
    at_ms: int = 0
    nics: tuple[SavedNic, ...] = ()
    settings: Settings | None = None
    external_id: str = ""
    spec: VmSpec | None = None

    def claims(self, mapping: Mapping) -> Iterator[Claim]:
        """Yield everything that the VM wants back, its name first."""
        yield Claim("name", self.project, self.name)
        for nic in self.nics:
            yield Claim("mac", "", nic.mac)
            for text in filter(former.is_address, (nic.address, nic.address6, *nic.secondary)):
                yield Claim("address", mapping.networks.get(nic.network, nic.network), text)
        for row in (row for t in FORWARD_TABLES for row in (self.settings or {}).get(t, ())):
            try:
                saved = msgspec.convert({"count": 1, "by_tenant": 0} | row, SavedRange, strict=False)
            except msgspec.ValidationError:
                continue  # the restore says that it cannot read them
            ports = range(saved.port, saved.port + saved.count)
            yield Claim("port", saved.protocol, f"{saved.protocol}-{saved.port}", ports)
        if self.external_id:
            yield Claim("external-id", "", self.external_id)


def last_identity(db: Database, lines: Lines, vm: KnownVm, mapping: Mapping) -> Identity:
    """Return what the newest backup of a VM says, even a damaged one, unless the cluster has lost the VM later."""
    identity = Identity(name=vm.name, project=vm.project)
    chosen = newest_backup(lines, vm.id, vm.source, mapping)
    backups = filter(None, (chosen, lines.last_listed(vm.id, *vm.source)))
    if newest := max(backups, key=lambda each: each.taken_at_ms, default=None):
        identity = _from_spec(get_backup(db, newest.id).spec, (chosen or newest).project, newest.taken_at_ms)
    kept = db.one("SELECT at_ms, settings FROM lost_settings WHERE vm = ?", (vm.id,))
    if vm.here or kept is None or kept["at_ms"] < identity.at_ms or 0 < lines.before_ms <= kept["at_ms"]:
        return identity
    if content := db.value("SELECT content FROM lost_row WHERE vm = ? AND part = 'spec'", (vm.id,)):
        spec = msgspec.json.decode(content, type=VmSpec)
        identity = _from_spec(spec, spec.project, kept["at_ms"])
    elif (expected := find_expected(db, vm.id)) and expected.state == "missing":
        nics = _with_reserved_addresses(db, vm.id, identity.nics)
        identity = replace(identity, name=expected.name, at_ms=kept["at_ms"], nics=nics)
    return replace(identity, settings=msgspec.json.decode(kept["settings"], type=Settings))


def _from_spec(spec: VmSpec, project: str, at_ms: int) -> Identity:
    return Identity(
        name=spec.name,
        project=project,
        at_ms=at_ms,
        nics=spec.nics,
        settings=spec.settings,
        external_id=spec.external_id,
        spec=spec,
    )


def _with_reserved_addresses(db: Database, vm: str, nics: tuple[SavedNic, ...]) -> tuple[SavedNic, ...]:
    """Return the interfaces with the addresses that the archive of the center had, as long as these are reserved."""
    reserved: dict[int, SavedNic] = {}
    for row in db.all(_RESERVED, (vm,)):
        nic = reserved.get(row["nic"]) or SavedNic(number=row["nic"], network=row["name"], mac=row["mac"])
        if row["position"]:
            reserved[nic.number] = replace(nic, secondary=(*nic.secondary, row["text"]))
        else:
            reserved[nic.number] = replace(nic, **{"address6" if ":" in row["text"] else "address": row["text"]})
    return tuple(({nic.number: nic for nic in nics} | reserved).values())


class Claims:
    """Gives each thing to the first VM that claims it, and knows which VMs of this cluster have it now."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._owners: dict[tuple[str, str, str | int], str] = {}
        self._networks: dict[str, Network | None] = {}

    def take(self, claim: Claim, vm: str) -> str:
        """Return the ID of the VM that gets the thing: this one, unless another has claimed it before."""
        owner = next((other for key in claim.keys if (other := self._owners.get(key, vm)) != vm), vm)
        if owner == vm:
            self._owners.update(dict.fromkeys(claim.keys, vm))
        return owner

    def network(self, name: str) -> Network | None:
        """Return the network of this cluster that has the name."""
        if name not in self._networks:
            self._networks[name] = network_named(self._db, name)
        return self._networks[name]

    def holders(self, claim: Claim) -> list[Vm]:
        """Return the VMs of this cluster that have the thing. The restore itself sees to external IDs."""
        db, ids = self._db, []
        if claim.kind == "name":
            ids = db.column("SELECT id FROM vm WHERE project = ? AND name = ? ORDER BY id", (claim.scope, claim.text))
        elif claim.kind == "mac":
            ids = db.column("SELECT vm FROM vm_nic WHERE mac = ? ORDER BY vm", (claim.text,))
        elif claim.kind == "port":
            ids = [forward.vm for forward in overlapping(db, claim.scope, claim.ports[0], claim.ports[-1])]
        elif claim.kind == "address" and (network := self.network(claim.scope)):
            ids = former.holders(db, network, claim.text)
        return [vm for each in dict.fromkeys(ids) if (vm := find_vm(db, each))]
