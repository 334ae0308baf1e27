"""The manifest of the feature ``protection_wish``."""

from typing import Final

import msgspec

from girginosvm.core.holdings import Copy, Delete, Holding, Keep, Save
from girginosvm.core.registry import Feature
from girginosvm.features.replication.protection import wish_schema
from girginosvm.features.replication.protection.wishes import set_wish

_COUNTERS: Final = ("failures", "not_before_ms", "copy_index", "ready_at_ms")
_COPY: Final = Copy(reset={"code": "", "reason": "", **dict.fromkeys(_COUNTERS, 0)}, where="is_wanted")

MANIFEST: Final = Feature(
    name="protection_wish",
    schema=wish_schema.CHANGES,
    holdings=(
        Holding(
            "protection_wish",
            vm=Delete(),
            clone=_COPY,
            join=_COPY,
            backup=Save(msgspec.Struct, lambda tx, vm, _: set_wish(tx, vm, is_on=True), where="is_wanted"),
            customer_change=Keep(),
        ),
    ),
)
