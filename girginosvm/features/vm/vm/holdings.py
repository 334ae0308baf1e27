"""Declares what the rows of the tables of VMs need, and what a deletion, a clone, a move and a join do to them."""

from typing import Final

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.holdings import (
    BY_COMMAND,
    LEFT_OUT,
    Block,
    Call,
    Copy,
    Delete,
    Follow,
    Holding,
    Keep,
    Save,
    WithDisks,
)
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.lost_images import give_up_creations
from girginosvm.features.vm.vm.options import end_trunks, set_added_keys_user
from girginosvm.features.vm.vm.records import StoredTask, Vm, disks_of
from girginosvm.features.vm.vm.rows import next_generation, retain_disk, set_delete_protection, update_vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.records import to_record
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

WAIT_HINT: Final = phrase("try again when that has ended; girginosvm operation list shows the work in progress")


def _move_placement(tx: Tx, vm: str) -> None:
    tx.execute(
        "UPDATE placement SET (node, generation) = (SELECT node, generation FROM vm WHERE id = ?1) WHERE vm = ?1", (vm,)
    )


def _retain_shared_disks(tx: Tx, node: str) -> None:
    """The shared disks of a lost node's VMs outlast it, and still belong to their projects."""
    for vm in tx.column("SELECT id FROM vm WHERE node = ? ORDER BY id", (node,)):
        for disk in disks_of(tx, vm):
            if disk.is_shared:
                retain_disk(tx, get_vm(tx, vm), disk)


def _restart_task(tx: Tx, row: Row) -> None:
    """Let a VM that has joined repeat its task, as after a crash."""
    try:
        task = tasks.decode_task(to_record(StoredTask, row))
    except (KeyError, msgspec.MsgspecError) as error:
        raise Invalid("body-invalid", phrase("a row does not fit the table {table}", table="vm_task")) from error
    tasks.start_task(tx, get_vm(tx, row["vm"]), task)


def _forget_customer(tx: Tx, vm: str) -> None:
    """With its login, a rebuild or a clone would let the former customer in, and show its secrets to the next one.

    By the external ID, a billing system would suspend or delete the VM with the former customer's service.
    """
    update_vm(tx, vm, ssh_keys="[]", user_data="")
    set_added_keys_user(tx, vm, "")
    if has_strict_contracts(tx):
        update_vm(tx, vm, external_id="")


def _forget_keys_of_rebuild(tx: Tx, vm: str) -> None:
    sql = "UPDATE vm_task SET task = json_remove(task, '$.ssh_keys', '$.password') WHERE vm = ? AND kind IN (?, ?)"
    tx.execute(sql, (vm, "vm.rebuild", "vm.replicated-rebuild"))


def _withdraw_deletions(tx: Tx) -> None:
    """Turn each requested deletion into a power-off. A user may have taken it back in an entry that this log lacks.

    A failed clone, import or restore is deleted without a request, and no user can take that back.
    """
    problem = phrase("the cluster was recovered; to delete the VM, repeat the command")
    for vm in tx.load(
        Vm,
        "SELECT * FROM vm WHERE doomed <> '' "
        "AND id IN (SELECT subject_id FROM operation WHERE kind = 'vm.destroy' AND state <> 'done') ORDER BY id",
    ):
        operations.finish(tx, vm.id, vm.generation, code="cancelled", problem=problem.text, problem_message=problem)
        next_generation(tx, vm.id, doomed="")
        tx.event("vm.deletion-withdrawn", "vm", vm.id, event_text("vm.deletion-withdrawn", name=vm.name))


HOLDINGS: Final = (
    Holding(
        "vm",
        orders=_withdraw_deletions,
        node=(
            Block(
                phrase("it has these VMs"),
                hint=lambda name: phrase(
                    "move these VMs away first (girginosvm node maintenance on {name}), or delete them; use --lost "
                    "only if the host is switched off for good: it removes them, too",
                    name=name,
                ),
                named_by="name",
            ),
            Call(_retain_shared_disks, level=4),
            Delete(),
            Call(give_up_creations, level=3),
        ),
        image=Keep(),
        project=Block(
            phrase("it has these VMs"),
            hint=phrase("delete them, or move them to another project: girginosvm vm set VM --project NAME"),
            named_by="name",
        ),
        join=Block(
            phrase("these VMs are being deleted"), hint=WAIT_HINT, named_by="name", where="node = ?1 AND doomed <> ''"
        ),
        customer_change=Call(_forget_customer),
    ),
    Holding(
        "vm_disk",
        vm=Delete(),
        pool=Block(phrase("the disks of these VMs are in it")),
        image=(
            Block(
                phrase("the disks of these VMs are linked clones of it"),
                hint=phrase("delete these VMs with their disks first (girginosvm vm delete VM --purge)"),
                where="image = ?1 AND full_copy = 0",
            ),
            Block(
                phrase("these VMs are still being created from it"),
                hint=WAIT_HINT,
                where="image = ?1 AND vm NOT IN (SELECT vm FROM vm_found WHERE generation > 0)",
                level=3,
            ),
        ),
        clone=BY_COMMAND,
        join=BY_COMMAND,
        backup=BY_COMMAND,
        customer_change=Keep(),
    ),
    Holding(
        "vm_nic",
        vm=Delete(),
        network=Block(
            phrase("these VMs use it"),
            hint=lambda name: phrase("girginosvm vm list --filter network={name} shows all of them", name=name),
        ),
        clone=BY_COMMAND,
        join=BY_COMMAND,
        backup=BY_COMMAND,
        customer_change=Keep(),
    ),
    # Without its last report, a VM that joins would count as new, and get an empty disk in place of a missing one.
    Holding(
        "vm_found",
        vm=Delete(),
        clone=LEFT_OUT,
        join=Copy(reset={"reboots": 0}),
        backup=LEFT_OUT,
        customer_change=Keep(),
    ),
    Holding("vm_restart", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
    Holding(
        "vm_surplus",
        vm=Delete(),
        node=Keep(),
        clone=LEFT_OUT,
        join=Copy(),
        move=Follow(),
        backup=LEFT_OUT,
        customer_change=Keep(),
    ),
    Holding(
        "vm_delete_protection",
        vm=Delete(),
        clone=LEFT_OUT,
        join=Copy(),
        backup=Save(msgspec.Struct, lambda tx, vm, _: set_delete_protection(tx, vm, is_on=True)),
        customer_change=Keep(),
    ),
    Holding(
        "vm_excluded_disk",
        vm=Delete(),
        clone=LEFT_OUT,
        join=Copy(),
        backup=BY_COMMAND,
        with_disks=WithDisks.SAME,
        customer_change=Keep(),
    ),
    Holding("vm_foreign", node=Delete()),
    Holding(
        "placement",
        vm=Delete(),
        node=Keep(),
        clone=BY_COMMAND,
        join=BY_COMMAND,
        move=Call(_move_placement),
        backup=LEFT_OUT,
        customer_change=Keep(),
    ),
    Holding(
        "vm_option",
        vm=Delete(),
        image=Block(
            phrase("these VMs have it in their drive"),
            hint='girginosvm vm set VM --iso "" --second-iso ""',
            where="instr(options, ?1)",
        ),
        clone=BY_COMMAND,
        join=BY_COMMAND,
        backup=BY_COMMAND,
        customer_change=Call(end_trunks),
    ),
    Holding(
        "vm_task",
        vm=Delete(),
        image=Block(
            phrase("these VMs are rebuilt from it, or get it in their drive"), hint=WAIT_HINT, where="instr(task, ?1)"
        ),
        clone=LEFT_OUT,
        join=Copy(store=_restart_task, wait=Block(phrase("these VMs are being changed"), hint=WAIT_HINT)),
        backup=LEFT_OUT,
        customer_change=Call(_forget_keys_of_rebuild),
    ),
    Holding(
        "vm_home",
        vm=Delete(),
        node=Delete(level=3),
        clone=LEFT_OUT,
        join=LEFT_OUT,
        move=Keep(),
        backup=LEFT_OUT,
        customer_change=Keep(),
    ),
)
