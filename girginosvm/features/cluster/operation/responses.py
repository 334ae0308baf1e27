"""Response types of the operation feature."""

import msgspec

from girginosvm.core.backup.transfer_rate import Transfer
from girginosvm.core.errors import ErrorInfo
from girginosvm.core.texts.messages import Message
from girginosvm.features.shared.vm_summary import VmSummary


class OperationRemark(msgspec.Struct, frozen=True):
    """What an operation has done in another way than was asked: its text, with code and values of the text."""

    says: str
    code: str
    values: dict[str, str | int | list[Message]]


class Operation(msgspec.Struct, frozen=True, kw_only=True):
    """A change that takes time. It continues after the request was answered. ``step``: what is being done or waited
    for. ``step_said``: code and values of that text, for translation; null if it has no code. ``progress``: percent.
    ``transfer``: bytes, rate and time left while a backup or restore moves data. ``why``: the reason that the user
    gave. ``actor``, ``actor_kind`` and ``actor_customer`` are as in an event; the kind is empty unless a request of a
    user has started the operation. ``remarks``: only for a single restore that has taken an older backup or a copy."""

    id: str
    kind: str
    noun: str
    subject_id: str
    subject_name: str
    node: str
    state: str
    step: str
    step_said: Message | None
    progress: int | None
    problem: ErrorInfo | None
    actor: str
    created_at: str
    finished_at: str | None
    why: str = ""
    actor_kind: str = ""
    actor_customer: str = ""
    transfer: Transfer | None = None
    remarks: list[OperationRemark] | msgspec.UnsetType = msgspec.UNSET


class Operations(msgspec.Struct, frozen=True):
    """A page of operations."""

    items: list[Operation]
    next: str
    applied_index: int


class OperationStarted(msgspec.Struct, frozen=True, omit_defaults=True):
    """The request was accepted. ``operation`` ends when the VM's node has carried it out. ``waits_for``: name of the
    node if it is unreachable; the request is then carried out when the node is back. ``warnings``: for a start, a
    hard placement rule that it breaks, and then the VMs before this one in its start order that do not run.
    ``warnings_said``: code and values of the warning about a rule. ``summary``: what a new VM has got."""

    vm: str
    operation: str
    node: str
    waits_for: str = ""
    warnings: tuple[str, ...] = ()
    warnings_said: tuple[Message, ...] = ()
    summary: VmSummary | None = None
