"""The manifest of the feature ``confinement``."""

from typing import Final

from msgspec import Struct

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep, Save
from girginosvm.core.registry import Feature
from girginosvm.features.tenants.confinement import guard, records, schema

MANIFEST: Final = Feature(
    name="confinement",
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "deleted_vm",
            vm=Call(records.keep_decisions),
            project=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "own_protection",
            vm=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,  # grants end with a join
            backup=Save(Struct, records.store_own_protection),
            customer_change=Delete(),
        ),
    ),
    before_command=guard.check,
)
