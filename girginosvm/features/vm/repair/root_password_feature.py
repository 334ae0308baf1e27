"""The password that cloud-init gives to root in a new VM, and again after a rebuild."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Copy, Delete, Holding
from girginosvm.core.registry import Feature, SchemaChange

_TABLE: Final = "CREATE TABLE root_password (vm TEXT PRIMARY KEY, password_hash TEXT NOT NULL) STRICT, WITHOUT ROWID;\n"

MANIFEST: Final = Feature(
    name="root_password",
    schema=(SchemaChange(1, _TABLE, level=3),),
    # A clone has the present password on its disk, which cloud-init would replace by the first one.
    holdings=(
        Holding(
            "root_password",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            sealed=("password_hash",),
            backup=LEFT_OUT,
            customer_change=Delete(),
        ),
    ),
)
