"""Finds what has changed in the networking of a VM after the backup that it comes from, and what it gets of that."""

from __future__ import annotations

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.second_site.claims import FORWARD_TABLES, Claims, Identity
from girginosvm.features.backup.second_site.records import Mapping
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_restore.assignment import LaterSettings


def later_settings(
    backup: StoredBackup, identity: Identity, claims: Claims, mapping: Mapping
) -> tuple[LaterSettings | None, list[Message]]:
    """Return the settings that replace those of the backup, and a remark on each interface that differs.

    Settings from another project are not taken: they may be those of another customer.
    """
    spec, last = backup.spec, identity.spec
    if last is None or identity.at_ms <= backup.taken_at_ms:
        return None, []
    is_same_project = _is_same_project(spec, last)
    former, later = {nic.number: nic.network for nic in spec.nics}, {nic.number: nic for nic in identity.nics}
    changed = sorted(former.keys() - later.keys()) if is_same_project else []
    remarks = [phrase("interface {number} was removed after this backup, and stays away", number=n) for n in changed]
    for nic in (nic for nic in identity.nics if former.get(nic.number) != nic.network):
        name = mapping.networks.get(nic.network, nic.network)
        network = claims.network(name)
        if not is_same_project:
            remarks.append(_not_given(nic, phrase("the VM was in another project by then")))
        elif network is None or network.project not in ("", backup.project):
            reason = phrase(
                "this cluster has no network {name} that the VM can use; choose one with --map-network", name=name
            )
            remarks.append(_not_given(nic, reason))
        else:
            changed.append(nic.number)
            text = phrase(
                "it gets its later interface {number} in network {name}, and the firewall of that time",
                number=nic.number,
                name=name,
            )
            remarks.append(text)
    if not is_same_project:
        return None, remarks
    rows = identity.settings
    settings = LaterSettings(
        interfaces=tuple(changed),
        disconnected=last.options.disconnected,
        trunks=last.options.trunks,
        firewall=last.firewall,
        plain_firewall=last.plain_firewall,
        forwards={} if rows is None else {table: rows.get(table, []) for table in FORWARD_TABLES},
        external_id=identity.external_id,
    )
    return settings, remarks


def _is_same_project(one: VmSpec, other: VmSpec) -> bool:
    """A project that was renamed has kept its ID."""
    return one.project == other.project or "" != one.project_id == other.project_id


def _not_given(nic: SavedNic, reason: Message) -> Message:
    return phrase(
        "it does not get its later interface {number} in network {name} ({addresses}): {reason}",
        number=nic.number,
        name=nic.network,
        addresses=", ".join(filter(None, (nic.address, nic.address6, *nic.secondary))) or nic.mac,
        reason=reason,
    )
