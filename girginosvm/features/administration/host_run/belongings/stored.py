"""What a host had before its turn, and what it lacks afterwards, as they are stored in the row of its turn."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.host_run.records import Turn

BelongingKind = Literal["vm", "unmanaged-vm", "pool", "bridge", "device", "copy"]
# With these, a report fits into an entry of the log.
MAX_BELONGINGS: Final = 2500
MAX_MISSING: Final = 100
_MAX_SAID: Final = 4
_Text = Annotated[str, msgspec.Meta(max_length=300)]


class Belonging(msgspec.Struct, frozen=True):
    """Something that a host has in working order. ``key`` identifies it among those of its kind."""

    kind: BelongingKind
    key: _Text


class Missing(msgspec.Struct, frozen=True):
    """A belonging that a host lacks. ``why`` is a whole sentence. ``is_starting``: nothing has failed for it yet."""

    belonging: Belonging
    name: _Text
    why: Message
    is_starting: bool = False


def belongings_of(turn: Turn) -> tuple[Belonging, ...]:
    """Return what a host had before it was changed."""
    return msgspec.json.decode(turn.had or "[]", type=tuple[Belonging, ...])


def missing_of(turn: Turn) -> tuple[Missing, ...]:
    """Return what a host lacks, by its last report."""
    return msgspec.json.decode(turn.missing or "[]", type=tuple[Missing, ...])


def store_belongings(belongings: Iterable[Belonging]) -> str:
    """Return the text of the column ``had``."""
    return msgspec.json.encode(list(dict.fromkeys(belongings))[:MAX_BELONGINGS]).decode()


def store_missing(missing: Sequence[Missing]) -> str:
    """Return the text of the column ``missing``."""
    return msgspec.json.encode(missing, order="sorted").decode() if missing else ""


def describe_missing(missing: Sequence[Missing]) -> Message:
    """Return one text for the first few things that a host lacks."""
    parts = [each.why for each in missing[:_MAX_SAID]]
    if len(missing) > _MAX_SAID:
        parts.append(phrase("{count} more", count=len(missing) - _MAX_SAID))
    return phrase("the host lacks something that worked before its turn: {things}", things=clauses(parts))


def remedy_for(missing: Missing) -> Message:
    """Return what a user can do about something that a host lacks."""
    match missing.belonging.kind:
        case "vm":
            return phrase(
                "remove the cause, and the VM starts by itself; or stop it: girginosvm vm stop {name}",
                name=missing.name,
            )
        case "unmanaged-vm":
            return phrase(
                "run virsh start {name} on the host; with virsh autostart it starts at each boot", name=missing.name
            )
        case "pool":
            return phrase("mount or connect the pool's storage on the host, and make that persistent across reboots")
        case "bridge":
            return phrase("bring the bridge and its card up on the host, with profiles that connect automatically")
        case "device":
            return phrase("set the device up again on the host, and make that persistent across reboots")
        case "copy":
            return phrase("girginosvm ha status --replicas shows the cause, and what to do")


def expected_copies(turn: Turn, vms: Iterable[str]) -> set[str]:
    """Return those of the VMs whose copies on a host worked before its turn. Without a record, these are all."""
    had = {each.key for each in belongings_of(turn) if each.kind == "copy"}
    return {vm for vm in vms if vm in had or not turn.had}
