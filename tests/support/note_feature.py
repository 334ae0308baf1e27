"""A small feature whose rows belong to VMs: notes, which may answer each other and may name a pool and a network.

This module is all there is of it. It has no trigger, and no other code knows its table.
"""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core import feature_levels
from girginosvm.core.action import Command, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.holdings import Block, Copy, Delete, Follow, Holding, Lose
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

LEVEL: Final = feature_levels.HIGHEST_SUPPORTED
TABLE: Final = """
CREATE TABLE note (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL, text TEXT NOT NULL,
  secret TEXT NOT NULL, answers TEXT NOT NULL, pool TEXT NOT NULL, network TEXT NOT NULL
) STRICT, WITHOUT ROWID;
"""


@action("POST /v1/vms/{vm}/notes", permission="vm.change", summary="Add a note", response=str, levels=(LEVEL,))
class AddNote(Command, frozen=True, kw_only=True):
    """Returns its ID."""

    vm: VmRef
    text: Annotated[str, field("The note.")]
    secret: Annotated[str, field("Its confidential part.", secret="seal")] = ""
    answers: Annotated[str, field("ID of an earlier note.")] = ""
    pool: Annotated[str, field("A storage pool.", resource="pool")] = ""
    network: Annotated[str, field("A network.", resource="network")] = ""

    def apply(self, tx: Tx) -> str:
        note, node = tx.new_id(), get_vm(tx, self.vm).node
        columns = {name: getattr(self, name) for name in self.__struct_fields__}
        tx.insert("note", id=note, created_index=tx.index, node=node, **columns)
        return note


MANIFEST: Final = Feature(
    name="note",
    actions=(AddNote,),
    schema=(SchemaChange(1, TABLE, level=LEVEL),),
    holdings=(
        Holding(
            "note",
            vm=Delete(),
            node=Delete(),
            pool=Block(phrase("these notes are about it"), named_by="text"),
            network=Delete(),
            clone=Copy(),
            join=Copy(),
            move=Follow(),
            backup=Lose(phrase("it had notes")),
            customer_change=Delete(),
            sealed=("secret",),
        ),
    ),
)
