"""What the commands that change hardware do differently at earlier feature levels."""

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.tx import Tx


def refused_change(tx: Tx, what: Message) -> Message:
    """Before level 3, the refusals of all changes of disks had the same words."""
    return phrase("get other disks")
