"""Checks whether a VM can move to another project, and takes from it what stays with its customer."""

from __future__ import annotations

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import resolve_project
from girginosvm.features.access.customer.service import (
    DEFAULT_PROJECT,
    customer_of_project,
    ensure_project,
    get_project,
)
from girginosvm.features.storage.image.ownership import require_usable_in
from girginosvm.features.vm.passthrough.service import require_networks_in
from girginosvm.features.vm.vm.options import (
    end_trunks,
    get_options,
)
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.rows import check_name_free
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def check_project_change(tx: Tx, vm: Vm, text: str, new_name: str | None) -> str:
    """Return the name of the project that ``text`` means, or raise the reason for which the VM cannot move there.

    The project has to exist, or a typing error would take a VM from its customer.
    """
    if text == DEFAULT_PROJECT:
        ensure_project(tx, text)
    project = get_project(tx, resolve_project(tx, text) or text).name
    if project == vm.project:
        return project
    check_name_free(tx, project, new_name or vm.name)
    for iso in get_options(tx, vm.id).isos:
        require_usable_in(tx, iso, project)
    require_networks_in(tx, vm.id, project)
    network = tx.one(
        "SELECT n, name, project FROM vm_nic JOIN network ON network.id = vm_nic.network "
        "WHERE vm = ? AND project NOT IN ('', ?) ORDER BY n",
        (vm.id, project),
    )
    if network is not None:
        raise Invalid(
            "network-invalid",
            phrase(
                "cannot move VM {name}: it has an interface in network {network}, which belongs to project {project}",
                name=vm.name,
                network=network["name"],
                project=network["project"],
            ),
            hint=f"girginosvm vm nic set {vm.name} --nic {network['n']} --network NAME",
        )
    return project


def leave_former_customer(tx: Tx, vm: Vm, project: str) -> None:
    """Apply the rules for a change of customer, if the move to this project takes a VM from its customer."""
    former = customer_of_project(tx, vm.project)
    if former is not None and former != customer_of_project(tx, project):
        removals.leave_customer(tx, vm.id)
    elif former is None and customer_of_project(tx, project) is not None:
        end_trunks(tx, vm.id)  # an import may have brought them along


def _no_warnings(tx: Tx, before: Vm, *, names_external_id: bool) -> tuple[str, ...]:
    return ()


@since(level=4, before=_no_warnings)
def warnings_after_move(tx: Tx, before: Vm, *, names_external_id: bool) -> tuple[str, ...]:
    """Return what the operator has to know if a VM has just left a customer. ``before`` is its former row."""
    vm, former = get_vm(tx, before.id), customer_of_project(tx, before.project)
    if former is None or former == customer_of_project(tx, vm.project):
        return ()
    name = f"{vm.project}/{vm.name}"
    warnings = [
        f"The disks still have the data of customer {former.name}, who can still log in to the guest. "
        f"To replace its system: girginosvm vm rebuild {name}"
    ]
    if before.external_id and not names_external_id:
        what = (
            f"The VM keeps its external ID {before.external_id}, so a billing system can suspend or delete it with the "
            "former customer's service."
            if vm.external_id
            else f"The VM has lost its external ID {before.external_id}, so no billing system finds it."
        )
        warnings.append(f"{what} To link it to the right service: girginosvm vm set {name} --external-id ID")
    if tx.one("SELECT 1 FROM snapshot WHERE vm = ?", (vm.id,)):
        warnings.append(
            "Its snapshots stay in the pool. No customer sees them or is billed for them. "
            f"To find and delete them: girginosvm vm snapshot list {name}"
        )
    return tuple(warnings)
