"""Turns the names of the VMs to leave out into IDs. A name would also hide each later VM that gets it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines
from girginosvm.features.backup.second_site.known_vms import KnownVm, known_vms
from girginosvm.features.backup.second_site.records import Mapping
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def by_name(db: Reader | Tx, destination: str) -> dict[str, list[KnownVm]]:
    """Return the VMs of a restore under their names, with and without the project."""
    vms = defaultdict(list)
    for vm in known_vms(db, Lines(db), destination, Mapping()):
        vms[vm.name].append(vm)
        vms[f"{vm.project}/{vm.name}".lower()].append(vm)
    return dict(vms)


@since(level=5, before=lambda db, destination, names, stored=(): tuple(names))
def to_ids(db: Reader | Tx, destination: str, names: Sequence[str], stored: Collection[str] = ()) -> tuple[str, ...]:
    """Raises Invalid for a name that two VMs have. A name stays if it is ``stored``, or if no VM has it yet."""
    vms, ids = by_name(db, destination) if names else {}, []
    for name in names:
        found = [] if name in stored else vms.get(name, [])
        if len(found) > 1:
            listed = ", ".join(f"{vm.project}/{vm.name} ({vm.id})" for vm in found[:10])
            detail = phrase("several VMs have the name {name}: {vms}", name=name, vms=listed)
            hint = phrase("name one by its ID; a VM whose deletion is known is left out anyway")
            raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/left_out", detail),))
        ids.append(found[0].id if found else name)
    return tuple(dict.fromkeys(ids))
