"""Says which disks of a source an import takes, and in which order."""

from __future__ import annotations

import itertools
import unicodedata
from collections.abc import Sequence

import msgspec

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase


class DiskChoice(msgspec.Struct, frozen=True, kw_only=True):
    """Disks by their names on the source. Those of ``order`` come first, and the others keep their order."""

    order: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.order or self.skipped)

    def positions(self, names: Sequence[str]) -> list[int]:
        """Return the positions of the chosen disks among ``names``. Raises Invalid if none is left.

        A name that the source lacks has no effect here, since a skipped disk may be removed between two passes.
        """
        keys = [_key(name) for name in names]
        order, skipped = _split(self.order, keys), _split(self.skipped, keys)
        taken = [position for position, key in enumerate(keys) if key not in skipped]
        if names and not taken:
            raise Invalid("body-invalid", phrase("all disks of the source are left out; an import needs at least one"))
        return sorted(taken, key=lambda at: order.index(keys[at]) if keys[at] in order else len(order))

    def check(self, names: Sequence[str], never_taken: Sequence[str] = ()) -> None:
        """Raise Invalid unless the source has each named disk, and none is both ordered and skipped.

        The disks of ``never_taken`` may be skipped, too."""
        keys, others = [_key(name) for name in names], [_key(name) for name in never_taken]
        order, skipped = _split(self.order, keys), _split(self.skipped, (*keys, *others))
        for name in (*order, *(name for name in skipped if name not in others)):
            if name not in keys:
                detail = phrase("the source has no disk {name}; it has: {names}", name=name, names=", ".join(names))
                raise Invalid("body-invalid", detail)
            if name in order and name in skipped:
                raise Invalid("body-invalid", phrase("disk {name} cannot be both ordered and left out", name=name))

    def remarks(self, names: Sequence[str]) -> list[Message]:
        """Say which of these disks stay behind."""
        taken = self.positions(names)
        left = ", ".join(name for position, name in enumerate(names) if position not in taken)
        remark = phrase("these disks are left out: {names}; a guest that mounts them may not boot", names=left)
        return [remark] if left else []


def distinct_names(names: Sequence[str]) -> tuple[str, ...]:
    """Give each repeated name a number, so that a choice can tell the disks apart."""
    distinct: dict[str, str] = {}
    for name in names:
        numbered = (f"{name}-{number}" if number > 1 else name for number in itertools.count(1))
        free = next(each for each in numbered if _key(each) not in distinct)
        distinct[_key(free)] = free
    return tuple(distinct.values())


def _key(name: str) -> str:
    return unicodedata.normalize("NFC", name).strip().casefold().removeprefix("/dev/")


def _split(entries: Sequence[str], keys: Sequence[str]) -> list[str]:
    """Commas separate names, unless they are in the name of a file."""
    parts = (part for entry in entries for part in ([entry] if _key(entry) in keys else entry.split(",")))
    return [key for key in map(_key, parts) if key]
