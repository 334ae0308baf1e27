"""Finds a VM by its ID in another system, such as billing, and keeps that ID unique."""

from __future__ import annotations

from girginosvm.core.access import Role
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import IS_OF_CUSTOMER
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def _vms_with(db: Database, external_id: str, role: Role = Role.ADMIN) -> dict[str, str]:
    """Return project and name of the first VMs with this external ID that a role sees, by their IDs."""
    return db.mapping(
        "SELECT id, project || '/' || name AS name FROM vm WHERE external_id = ? AND external_id <> '' "
        f"AND {IS_OF_CUSTOMER if role is Role.BILLING else 'true'} ORDER BY id LIMIT 10",
        (external_id,),
    )


def find_by_external_id(reader: Reader, external_id: str) -> str | None:
    """Return the ID of the VM. Raises Conflict ``vm-ambiguous`` for several, which releases before 0.3.0 allowed."""
    names = _vms_with(reader, external_id, reader.role)
    if len(names) > 1:
        detail = phrase(
            "several VMs have the external ID {id}: {names}", id=external_id, names=", ".join(names.values())
        )
        raise Conflict("vm-ambiguous", detail)
    return next(iter(names), None)


@since(level=4, before=lambda _: Role.ADMIN)
def _viewing_role(tx: Tx) -> Role:
    """Below level 4, the stored refusal has to be the one that nodes of an older release store."""
    return tx.actor.role


@since(level=3)
def require_free_external_id(tx: Tx, external_id: str, own_vm: str = "") -> None:
    """Raise Conflict ``external-id-taken`` if another VM has this external ID, so a repeated order makes no second."""
    if others := [name for vm, name in _vms_with(tx, external_id, _viewing_role(tx)).items() if vm != own_vm]:
        detail = phrase("VM {name} already has the external ID {id}", name=others[0], id=external_id)
        raise Conflict("external-id-taken", detail)
    if _vms_with(tx, external_id).keys() - {own_vm}:
        raise Conflict(
            "external-id-taken", phrase("a VM of the provider already has the external ID {id}", id=external_id)
        )


def _never_taken(db: Database, external_id: str) -> Message | None:
    return None


@since(level=4, before=_never_taken)
def taken_remark(db: Database, external_id: str) -> Message | None:
    """Return why a VM that returns or joins does not keep its external ID, or None if no other VM has that."""
    others = list(_vms_with(db, external_id).values())
    if not others:
        return None
    return phrase("VM {name} has the external ID {id} now, so this VM gets none", name=others[0], id=external_id)


def external_id_on_arrival(tx: Tx, vm: str, name: str, external_id: str) -> str:
    """Return the external ID for a VM that cannot be refused. It loses one that is taken, and an event says so."""
    remark = taken_remark(tx, external_id)
    if remark:
        tx.event("vm.external-id-dropped", "vm", vm, event_text("vm.external-id-dropped", name=name, id=external_id))
    return "" if remark else external_id
