"""Deletes the objects of a customer that is being ended, with the ordinary commands, and at last the customer."""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.errors import InUse, Problem
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import projects_of
from girginosvm.features.access.customer.service import DEFAULT_PROJECT, ensure_project, get_customer
from girginosvm.features.backup.vm_backup import service as backups
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.requesters import attribute_events
from girginosvm.features.ha.failover.failover import forget_decisions
from girginosvm.features.network.network.commands import RemoveNetwork
from girginosvm.features.network.network.service import give_to_project
from girginosvm.features.storage.pool.commands import DeleteDisk
from girginosvm.features.tenants.customer_end import plan
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.expected_vm.service import forget_missing
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.rows import set_delete_protection
from girginosvm.state import removals
from girginosvm.state.event_buffer import Subject
from girginosvm.state.tx import Tx

KIND: Final = "customer.end"
_RESOURCES: Final = {"backup": "vm-backup", "vpc": "network"}  # where events name a kind otherwise
_STEPS_IN_AN_ENTRY: Final = 20
# The versions as which the ordinary commands run.
_VERSIONS: Final[dict[plan.Kind, int]] = {"vm": 3, "backup": 1, "disk": 1, "vpc": 1, "network": 1}


def advance(tx: Tx, command: Command, ending: plan.Ending) -> None:
    """Take the next steps, and delete the customer if nothing is left. A refused step waits for a later call."""
    taken = 0
    operation = tx.value(
        "SELECT id FROM operation WHERE subject_id = ? AND kind = ? ORDER BY created_index DESC, id LIMIT 1",
        (ending.customer, KIND),
    )
    for step in plan.next_steps(tx, ending, tx.log_time_ms):
        if taken < _STEPS_IN_AN_ENTRY:
            with contextlib.suppress(Problem), tx.savepoint(), tx.as_version(_VERSIONS[step.kind]):
                _take(tx, step)
                attribute_events(tx, operation or "", Subject(_RESOURCES.get(step.kind, step.kind), step.id))
                taken += 1
    if plan.is_empty(tx, ending.customer):
        tx.check_changes(command)  # the last objects have to leave the quotas before these are deleted
        with contextlib.suppress(Problem), tx.savepoint():
            _delete_customer(tx, ending.customer)


def _take(tx: Tx, step: plan.Step) -> None:
    """The plan has a protected object only if the request includes those."""
    match step.kind:
        case "vm":
            set_delete_protection(tx, step.id, is_on=False)
            DestroyVm(vm=step.id, force=True, purge=all(disk.pool for disk in disks_of(tx, step.id))).apply(tx)
        case "backup":
            backups.end_protection(tx, step.id)
            backups.remove_backup(tx, step.id)
        case "disk":
            DeleteDisk(disk=step.id).apply(tx)
        case "vpc":
            RemoveNetwork(network=step.id).apply(tx)
        case "network":  # the provider's; without a project it would be open to all customers
            ensure_project(tx, DEFAULT_PROJECT)
            give_to_project(tx, step.id, DEFAULT_PROJECT)


def _delete_customer(tx: Tx, customer: str) -> None:
    """What a feature blocks that the plan does not know stays, and so does the customer."""
    name, projects = get_customer(tx, customer).name, projects_of(tx, customer)
    for project in projects:
        forget_missing(tx, project.name)
    obstacles = [removals.find_obstacle(tx, tx.holdings, "project", project.id) for project in projects]
    if obstacle := next(
        filter(None, [*obstacles, removals.find_obstacle(tx, tx.holdings, "customer", customer)]), None
    ):
        raise InUse(
            "customer-in-use", phrase("cannot delete customer {name}: {reason}", name=name, reason=obstacle.reason)
        )
    for vm in plan.former_vms(tx, customer):
        lost_settings.forget(tx, vm)
        forget_decisions(tx, vm)
    backups.forget_ended_holds(tx)
    removals.delete(tx, "customer", customer)
    tx.event("customer.removed", "customer", customer, event_text("customer.removed", name=name))


def finish(tx: Tx, customer: str) -> None:
    """End the operation of a customer that is deleted, also if `customer delete` does that."""
    if tx.execute("DELETE FROM customer_end WHERE customer = ?", (customer,)):
        operations.finish(tx, customer, 0)
