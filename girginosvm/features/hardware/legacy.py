"""What the commands that change hardware do differently at earlier feature levels."""

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replica import service as replicas
from girginosvm.features.vm.records import Vm
from girginosvm.state.tx import Tx


def refused_change(tx: Tx, what: Message) -> Message:
    """Before level 3, the refusals of all changes of disks had the same words."""
    return phrase("get other disks")


def request_iso_on_standby(tx: Tx, row: Vm, iso: str) -> None:
    """Below level 3 a replicated VM has no ISO image."""
    replicas.require_local_disks(tx, row, phrase("have an ISO image"))
