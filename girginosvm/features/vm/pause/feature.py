"""The manifest of the feature ``pause``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Copy, Delete, Holding, Keep
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.pause import commands, saved_memory, schema, upkeep


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.pause.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


_DISCARDED: Final = "the saved memory of VM {name} was discarded"

MANIFEST: Final = Feature(
    name="pause",
    actions=(commands.PauseVm, commands.ResumeVm, commands.HibernateVm),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_pause",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(reset={"moved_generation": 0}, store=upkeep.store_brought_pause),
            backup=LEFT_OUT,
            customer_change=Keep(),
            give_way=upkeep.give_way,
        ),
        # The node deletes the file with those of the VM. ``upkeep.py`` discards the memory of a VM that is taken over.
        Holding(
            "vm_hibernation",
            vm=Delete(),
            node=Keep(),
            pool=Block(phrase("it has the saved memory of these hibernated VMs")),
            clone=LEFT_OUT,
            join=Copy(
                where="false",
                wait=Block(
                    phrase("these VMs are hibernated"),
                    hint=phrase("start them, or discard their memory: girginosvm vm hibernate VM --discard-memory"),
                ),
            ),
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Call(saved_memory.discard_for_next_customer),
            give_way=saved_memory.check_request,
        ),
    ),
    after_command=AfterCommand("pause_check", upkeep.check_changed_vms),
    handlers=_handlers,
    event_messages={
        "vm.pause-asked": "a pause of VM {name} was requested",
        "vm.resume-asked": "the end of the pause of VM {name} was requested",
        "vm.hibernate-asked": "hibernation of VM {name} was requested",
        "vm.hibernated": "VM {name} is now hibernated",
        "vm.continued": "VM {name} has continued from its saved memory",
        "vm.left-off": "VM {name} stays off: its guest was terminated while it was paused",
        "vm.left-off.failover": "VM {name} stays off on its new node, because it was paused",
        "vm.memory-discarded.asked": _DISCARDED,
        "vm.memory-discarded.moved": f"{_DISCARDED}, because another node has taken the VM over",
        "vm.memory-discarded.changed": f"{_DISCARDED}, because its disks or its hardware have changed",
        "vm.memory-discarded.ran": f"{_DISCARDED}, because its guest has run since the memory was saved",
        "vm.memory-discarded.customer": f"{_DISCARDED}, because the VM has left its customer",
        "vm.memory-discarded.unused": "VM {name} has booted, because its saved memory was missing or had been used",
    },
)
