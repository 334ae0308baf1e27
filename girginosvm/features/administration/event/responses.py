"""Response types of the event feature."""

import msgspec

from girginosvm.core.texts.messages import Message


class Event(msgspec.Struct, frozen=True, kw_only=True):
    """An event. ``text_said``: code and values of ``text``, for translation; null if it has no code. ``actor``: who
    made the change, a tenant as ``CUSTOMER/ADDRESS``; ``actor_kind``: root, user, token, tenant, node or system;
    ``actor_customer``: the customer of a tenant. ``actor_address``: empty for users who may not list users. ``node``:
    the node that received the request. ``why``: the reason that the user gave."""

    id: str
    index: int
    at: str
    kind: str
    noun: str
    subject_id: str
    text: str
    text_said: Message | None
    actor: str
    actor_kind: str
    actor_address: str
    node: str
    why: str
    actor_customer: str = ""


class Events(msgspec.Struct, frozen=True):
    """A page of events."""

    items: list[Event]
    next: str
    applied_index: int


class VerifyResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the check. ``head``: SHA-256 over all events. Store it elsewhere: if the same events give another
    value later, the whole log was replaced. ``pruned``: number of older events that were deleted at the end of their
    retention period. The log records their last hash, so that the chain can still be checked."""

    events: int
    pruned: int
    last_index: int
    head: str
    next: str
    applied_index: int
