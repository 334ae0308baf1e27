"""Messages between members: closed types with size limits, and nothing that could be executed.

A frame on the wire is 4 bytes of length and one msgpack `Frame`: the sender's term and one message. Sizes and numbers
are checked before anything is built from them. An invalid frame raises `MalformedMessage`: its connection is closed.

A frame that looks valid but has a message or fields that this release does not know raises `UnknownMessage`. It comes
from a newer release and is ignored. So existing messages never change: a newer release adds a message with a number of
its own, and no member has to understand it before the feature level says that all do.
"""

from __future__ import annotations

from typing import Annotated, Final, get_args

import msgspec
from msgspec import Meta

MAX_FRAME_BYTES: Final = 4 * 1024 * 1024
MAX_ENTRY_BYTES: Final = 3 * 512 * 1024  # a batch of 1 MiB and the other fields
MAX_APPEND_BYTES: Final = 2 * 1024 * 1024  # `AppendEntries` ends with the entry that exceeds this
CHUNK_BYTES: Final = 512 * 1024  # takes 5 ms at 1 Gb/s, so a heartbeat behind it is not late
_MAX_NUMBER: Final = 2**53

Number = Annotated[int, Meta(ge=0, le=_MAX_NUMBER)]
Name = Annotated[str, Meta(min_length=1, max_length=64)]
Nonce = Annotated[int, Meta(ge=0, le=2**63 - 1)]


class MalformedMessage(Exception):
    """A frame that no release would send."""


class UnknownMessage(Exception):
    """A frame that a newer release may send. The connection remains open."""


class WireStruct(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Encoded as an array. Unknown fields are refused."""


class WireEntry(WireStruct, frozen=True):
    """An entry: its term, and one byte for its kind followed by the encoded `Entry`."""

    term: Number
    data: Annotated[bytes, Meta(min_length=1, max_length=MAX_ENTRY_BYTES)]


class AppendEntries(WireStruct, frozen=True, tag=1):
    """Entries that follow the one with `prev_index` and `prev_term`. Without entries it is a heartbeat."""

    term: Number
    prev_index: Number
    prev_term: Number
    commit_index: Number
    entries: Annotated[tuple[WireEntry, ...], Meta(max_length=100_000)]


class AppendResponse(WireStruct, frozen=True, tag=2):
    """The follower's position. With `reset`, the leader must continue at `next_index`."""

    next_index: Number
    success: bool
    reset: bool


class VoteRequest(WireStruct, frozen=True, tag=3):
    """Requests a vote for `term`. `leadership_transfer`: the leader told the sender to campaign."""

    term: Number
    last_index: Number
    last_term: Number
    leadership_transfer: bool = False


class VoteResponse(WireStruct, frozen=True, tag=4):
    """A vote for the receiver in `term`, and the log time that the voter knows."""

    term: Number
    log_time_ms: Number = 0


class PreVoteRequest(WireStruct, frozen=True, tag=5):
    """Asks whether the receiver would vote for the sender in `term`. Changes no state."""

    nonce: Nonce
    term: Number
    last_index: Number
    last_term: Number


class PreVoteResponse(WireStruct, frozen=True, tag=6):
    """The sender would vote for the receiver."""

    nonce: Nonce


class HigherTerm(WireStruct, frozen=True, tag=7):
    """The receiver's message had an old term. The frame carries the current one."""


class TimeoutNow(WireStruct, frozen=True, tag=8):
    """Tells the receiver to campaign at once: the leader transfers leadership to it."""

    term: Number


class LeadershipCheck(WireStruct, frozen=True, tag=9):
    """The leader asks whether the receiver still follows it."""

    nonce: Nonce


class LeadershipAck(WireStruct, frozen=True, tag=10):
    """Confirms that the sender follows the receiver."""

    nonce: Nonce


class ForwardedBatch(WireStruct, frozen=True, tag=11):
    """Commands for the log, if the receiver leads in `term`. `batch_id` increases while `boot_id` is the same.

    `retry`: the batch was sent before over a connection that was lost, and may already be in the log.
    """

    term: Number
    boot_id: Nonce
    batch_id: Nonce
    commands: Annotated[tuple[bytes, ...], Meta(min_length=1, max_length=10_000)]
    retry: bool = False


class BatchRejected(WireStruct, frozen=True, tag=12):
    """The batch is not in the log and never will be."""

    batch_id: Nonce


class ReadIndexRequest(WireStruct, frozen=True, tag=13):
    """Asks the leader which entry must be applied before a read is up to date."""

    nonce: Nonce


class ReadIndexResponse(WireStruct, frozen=True, tag=14):
    """The answer to `ReadIndexRequest`."""

    nonce: Nonce
    index: Number


class SnapshotMeta(WireStruct, frozen=True):
    """Describes a snapshot of the state after entry `index` of `term`."""

    index: Annotated[int, Meta(ge=1, le=_MAX_NUMBER)]
    term: Number
    timestamp_ms: Number
    size: Annotated[int, Meta(ge=1, le=2**40)]
    sha256: Annotated[bytes, Meta(min_length=32, max_length=32)]


class SnapshotOffer(WireStruct, frozen=True, tag=15):
    """Offers a snapshot to a member that lacks entries which the sender no longer has.

    `conf_history`: an encoded `ConfHistory` with the members, no older than the snapshot.
    """

    snapshot: SnapshotMeta
    conf_history: Annotated[bytes, Meta(min_length=1, max_length=256 * 1024)]


class SnapshotChunkRequest(WireStruct, frozen=True, tag=16):
    """Requests the bytes of a snapshot from `offset` on."""

    snapshot: SnapshotMeta
    offset: Number


class SnapshotChunk(WireStruct, frozen=True, tag=17):
    """A part of a snapshot."""

    snapshot: SnapshotMeta
    offset: Number
    data: Annotated[bytes, Meta(min_length=1, max_length=CHUNK_BYTES)]


class SnapshotRequest(WireStruct, frozen=True, tag=18):
    """Requests an offer of a snapshot of entry `index` or a later one: the sender's database lacks compacted entries.

    Sent at every feature level. A release that does not know it ignores it, and another member is asked.
    """

    index: Number


class MemberAddress(WireStruct, frozen=True):
    """A member, and the IP address and port on which it listens."""

    id: Name
    address: Annotated[str, Meta(max_length=64)]


class MemberList(WireStruct, frozen=True, tag=19):
    """The members since entry `index`. A member that was disconnected may not know the present leader otherwise.

    Sent at every feature level. A release that does not know it ignores it.
    """

    index: Number
    members: Annotated[tuple[MemberAddress, ...], Meta(max_length=1_000)]


class Declined(WireStruct, frozen=True, tag=20):
    """The sender cannot do now what the receiver asked for: lead, or offer a snapshot.

    Sent at every feature level. A release that does not know it ignores it, and waits for its timeout.
    """

    message: Number  # number (`tag`) of the message that asked


class SilenceRequest(WireStruct, frozen=True, tag=21):
    """Asks the leader for how long it has had no message from a member.

    Sent at every feature level. A release that does not know it ignores it, which counts as no silence.
    """

    nonce: Nonce
    member: Name


class SilenceResponse(WireStruct, frozen=True, tag=22):
    """The answer to `SilenceRequest`."""

    nonce: Nonce
    silent_ms: Number


Message = (
    AppendEntries
    | AppendResponse
    | VoteRequest
    | VoteResponse
    | PreVoteRequest
    | PreVoteResponse
    | HigherTerm
    | TimeoutNow
    | LeadershipCheck
    | LeadershipAck
    | ForwardedBatch
    | BatchRejected
    | ReadIndexRequest
    | ReadIndexResponse
    | SnapshotOffer
    | SnapshotChunkRequest
    | SnapshotChunk
    | SnapshotRequest
    | MemberList
    | Declined
    | SilenceRequest
    | SilenceResponse
)


class Frame(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The sender's term, and one message."""

    term: Number
    body: Message


CoreMessage = AppendEntries | AppendResponse | VoteRequest | VoteResponse | TimeoutNow  # those that the core handles
Outgoing = tuple[str, Message]  # receiver and message


_FIELD_COUNTS: Final = {kind.__struct_config__.tag: len(kind.__struct_fields__) for kind in get_args(Message)}
_MAX_FIELDS: Final = 32  # of a message; the largest has 5


def declined(request: type[TimeoutNow | SnapshotRequest]) -> Declined:
    """The answer that declines a message of this type."""
    number = request.__struct_config__.tag
    assert isinstance(number, int)
    return Declined(number)


_encoder: Final = msgspec.msgpack.Encoder()
_array_decoder: Final = msgspec.msgpack.Decoder(
    Annotated[list[msgspec.Raw], Meta(min_length=1, max_length=_MAX_FIELDS)]
)
_number_decoder: Final = msgspec.msgpack.Decoder(Number)
_tag_decoder: Final = msgspec.msgpack.Decoder(Annotated[int, Meta(ge=1, le=2**16)])
_decoder: Final = msgspec.msgpack.Decoder(Frame)


def encode(term: int, body: Message) -> bytes:
    """Encode a frame, without its length."""
    return _encoder.encode(Frame(term, body))


def decode(data: bytes) -> Frame:
    """Decode a frame. Raises `UnknownMessage` or `MalformedMessage`."""
    if len(data) > MAX_FRAME_BYTES:
        raise MalformedMessage(f"a frame of {len(data)} bytes")
    try:
        return _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        unknown_part = _unknown_part(data)
        raise UnknownMessage(unknown_part) if unknown_part else MalformedMessage(str(error)) from error


def _unknown_part(data: bytes) -> str:
    """What a frame has that this release does not know; "" if it is not a valid frame of any release."""
    try:
        frame = _array_decoder.decode(data)
        _number_decoder.decode(frame[0])
        body = _array_decoder.decode(frame[1] if len(frame) > 1 else b"")
        tag = _tag_decoder.decode(body[0])
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        return ""
    if len(frame) > len(Frame.__struct_fields__):
        return f"a frame of {len(frame)} parts"
    if tag not in _FIELD_COUNTS:
        return f"message {tag}"
    return f"message {tag} with {len(body) - 1} fields" if len(body) - 1 > _FIELD_COUNTS[tag] else ""
