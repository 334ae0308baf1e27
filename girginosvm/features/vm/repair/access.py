"""Commands that let a user into a running guest, through its guest agent."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.host_types import WINDOWS_ADMINISTRATOR
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.vm.repair.root_password_service import forget_password
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options, set_added_keys_user
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.event_buffer import without_long_values
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

GuestUser = Annotated[
    str,
    field(
        "User in the guest.",
        pattern=r"^\w[\w.$ -]{0,63}$",
        pattern_help="letters, digits, blanks and _ . $ -, at most 64 characters",
    ),
]


def require_agent(tx: Tx, row: Vm) -> None:
    """Raise Conflict ``guest-agent-failed`` unless the VM runs, and its guest agent is connected."""
    if not tx.one("SELECT 1 FROM vm_found WHERE vm = ? AND state = 'running' AND agent = 1", (row.id,)):
        hint = phrase("start the VM, and install qemu-guest-agent in it: girginosvm vm console {name}", name=row.name)
        raise Conflict("guest-agent-failed", phrase("no guest agent runs in VM {name}", name=row.name), hint=hint)


def _get_vm_with_agent(tx: Tx, vm: str) -> Vm:
    row = tasks.get_idle_vm(tx, vm)
    require_agent(tx, row)
    return row


def _account(tx: Tx, vm: str, user: str) -> str:
    """Return the name of a user in the guest. In Windows, the default root stands for Administrator."""
    return WINDOWS_ADMINISTRATOR if user == "root" and get_options(tx, vm).os == "windows" else user


class AddSshKeysTask(tasks.Task, frozen=True, kw_only=True):
    """Adds SSH keys for a user through the guest agent. Keys that the user has already are not added twice.

    ``is_confined``: a tenant or a team has asked for it, so the event keeps only the hash of a long list of keys.
    """

    kind = "vm.ssh-key"
    runs_beside_backup = True

    user: str
    keys: tuple[str, ...]
    is_confined: bool | msgspec.UnsetType = msgspec.UNSET

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        set_added_keys_user(tx, vm.id, self.user)
        text = event_text("vm.ssh-keys-added", name=vm.name, user=self.user)
        fields = {"keys": "\n".join(self.keys)}
        tx.event(
            "vm.ssh-keys-added", "vm", vm.id, text, **(without_long_values(fields) if self.is_confined else fields)
        )
        return False


@since(level=5, before=lambda tx: False)
def _is_confined(tx: Tx) -> bool:
    return tx.actor.is_confined


@action(
    "POST /v1/vms/{vm}/ssh-keys",
    cli="vm inject-ssh-key",
    permission="vm.access",
    summary="Add SSH keys for a user in a running guest",
    audit="add SSH keys in VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm vm inject-ssh-key web01 --ssh-key ~/.ssh/id_ed25519.pub",),
)
class AddSshKeys(Command, frozen=True, kw_only=True):
    """The guest agent appends them to the user's authorized_keys. They do not survive a rebuild."""

    vm: VmRef
    keys: Annotated[
        str, field("Public keys, as in authorized_keys.", max_length=64 * 1024, file="ssh-key", former_flag="key-file")
    ]
    user: GuestUser = "root"

    def validate(self) -> None:
        if not parse_authorized_keys((self.keys,)):
            raise Invalid(
                "body-invalid",
                phrase("there is no SSH key"),
                errors=(field_error("/keys", phrase("there is no SSH key")),),
            )

    def apply(self, tx: Tx) -> OperationStarted:
        task = AddSshKeysTask(
            user=_account(tx, self.vm, self.user),
            keys=tuple(self.keys.split("\n")),
            is_confined=_is_confined(tx) or msgspec.UNSET,
        )  # normalized by the preflight check
        return tasks.start_task(tx, _get_vm_with_agent(tx, self.vm), task)


class SetPasswordTask(tasks.Task, frozen=True, kw_only=True):
    """Sets the password of a user through the guest agent. ``password`` is encrypted."""

    kind = "vm.password"
    runs_beside_backup = True

    user: str
    password: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        if self.user == _account(tx, vm.id, "root"):
            forget_password(tx, vm.id)
        tx.event("vm.password-set", "vm", vm.id, event_text("vm.password-set", name=vm.name, user=self.user))
        return False


@action(
    "POST /v1/vms/{vm}/password",
    cli="vm password",
    permission="vm.access",
    summary="Set the password of a user in a running guest",
    audit="set a password in VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=('girginosvm vm password web01 --user root --password-file - <<< "$PASSWORD"',),
)
class SetGuestPassword(Command, frozen=True, kw_only=True):
    """The guest agent sets it. It works at the console; whether SSH accepts passwords is up to the guest."""

    vm: VmRef
    password: Annotated[str, field("The new password.", min_length=1, max_length=900, secret="seal")]
    user: GuestUser = "root"

    def validate(self) -> None:
        if not self.password.isprintable() or len(self.password) > 128:
            detail = phrase("the password must have at most 128 characters, and no line break")
            raise Invalid("body-invalid", detail, errors=(field_error("/password", detail),))

    def apply(self, tx: Tx) -> OperationStarted:
        task = SetPasswordTask(user=_account(tx, self.vm, self.user), password=self.password)
        return tasks.start_task(tx, _get_vm_with_agent(tx, self.vm), task)
