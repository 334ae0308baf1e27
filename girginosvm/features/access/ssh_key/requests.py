"""The requests with which operators keep their own SSH keys. Each user and each API token has its own list."""

from typing import Annotated, ClassVar

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.access.ssh_key.records import MAX_NAME_LENGTH
from girginosvm.features.access.ssh_key.service import SshKey

_Key = Annotated[str, field("Saved key, by name or ID.", min_length=1, max_length=MAX_NAME_LENGTH)]


class SavedSshKeys(msgspec.Struct, frozen=True):
    """All keys that the caller has saved, by name."""

    items: list[SshKey]


@action(
    "GET /v1/ssh-keys",
    cli="ssh-key list",
    permission="sshkey.read",
    summary="List your saved SSH keys",
    response=SavedSshKeys,
)
class ListSavedKeys(AgentRequest, frozen=True, kw_only=True):
    """Each user and each API token has keys of its own, and so has root on the nodes."""


@action(
    "POST /v1/ssh-keys",
    cli="ssh-key add",
    permission="sshkey.change",
    summary="Save a public SSH key for new VMs",
    response=SshKey,
    status=201,
    examples=("girginosvm user ssh-key create --file ~/.ssh/id_ed25519.pub --name laptop",),
)
class AddSavedKey(AgentRequest, frozen=True, kw_only=True):
    """A VM gets the key only if `vm create --saved-key` names it."""

    idempotent: ClassVar[bool] = True

    public_key: Annotated[
        str, field("One public key, in the format of OpenSSH or PuTTY.", max_length=8 * 1024, file="file")
    ]
    name: Annotated[str, field("Its name; empty: the comment of the key.", max_length=MAX_NAME_LENGTH)] = ""


@action(
    "PATCH /v1/ssh-keys/{key}",
    cli="ssh-key set",
    permission="sshkey.change",
    summary="Rename a saved SSH key",
    response=SshKey,
    examples=("girginosvm user ssh-key set laptop --name old-laptop",),
)
class RenameSavedKey(AgentRequest, frozen=True, kw_only=True):
    """The key itself cannot be changed."""

    idempotent: ClassVar[bool] = True

    key: _Key
    name: Annotated[str, field("The new name.", max_length=MAX_NAME_LENGTH)]


@action(
    "DELETE /v1/ssh-keys/{key}",
    cli="ssh-key rm",
    permission="sshkey.change",
    summary="Delete a saved SSH key",
    response=dict[str, str],
    examples=("girginosvm user ssh-key delete laptop",),
)
class DeleteSavedKey(AgentRequest, frozen=True, kw_only=True):
    """VMs that have got the key keep it."""

    idempotent: ClassVar[bool] = True

    key: _Key
