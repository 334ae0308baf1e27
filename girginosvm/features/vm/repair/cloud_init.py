"""Requests that show the user-data of a VM, and store a draft for its next rebuild."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.registry import SchemaChange
from girginosvm.core.texts.messages import event_text
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE user_data_draft (vm TEXT PRIMARY KEY, user_data TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER user_data_draft_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM user_data_draft WHERE vm = old.id;
END;
""",
        level=2,
    ),
)


class UserData(msgspec.Struct, frozen=True):
    """What the next rebuild uses. ``draft``: the guest has not got it yet."""

    user_data: str
    draft: bool


def find_draft(db: Reader | Tx, vm: str) -> str | None:
    """Return the encrypted user-data that is stored for the next rebuild of a VM, or None."""
    draft: str | None = db.value("SELECT user_data FROM user_data_draft WHERE vm = ?", (vm,))
    return draft


@action(
    "GET /v1/vms/{vm}/cloud-init",
    cli="vm cloud-init get",
    permission="vm.secrets",
    summary="Show the user-data of a VM",
    response=UserData,
)
class ShowUserData(AgentRequest, frozen=True, kw_only=True):
    """Shows the user-data that is stored for the next rebuild, if there is any. User-data can contain passwords, so
    viewers cannot read it."""

    vm: VmRef


@action(
    "POST /v1/vms/{vm}/cloud-init",
    cli="vm cloud-init set",
    permission="vm.change",
    summary="Store user-data for the next rebuild of a VM",
    audit="set the user-data of VM {vm}",
    response=dict[str, str],
    levels=(2,),
    examples=("girginosvm vm set web01 --user-data user-data.yaml",),
)
class SetUserData(Command, frozen=True, kw_only=True):
    """The user-data is validated at once. The guest does not change before `vm rebuild`."""

    vm: VmRef
    user_data: Annotated[
        str,
        field(
            "#cloud-config, a script, or another format of cloud-init.",
            max_length=160 * 1024,
            secret="seal",
            file="file",
        ),
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_vm(tx, self.vm, allow_deleting=False)
        tx.execute("INSERT OR REPLACE INTO user_data_draft VALUES (?, ?)", (self.vm, self.user_data))
        tx.event("vm.user-data-set", "vm", self.vm, event_text("vm.user-data-set", name=row.name))
        return {"vm": self.vm, "state": "draft"}
