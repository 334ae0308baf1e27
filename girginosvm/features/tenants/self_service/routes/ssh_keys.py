"""The routes for the SSH keys that a customer has saved, and the choice of keys for a VM."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.parsing.pasted_keys import tidy_pasted_keys
from girginosvm.core.parsing.ssh_keys import MAX_KEYS
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.ssh_key.commands import RemoveSshKey, RenameSshKey
from girginosvm.features.access.ssh_key.records import MAX_NAME_LENGTH, MAX_SAVED_KEYS, get_key, keys_of
from girginosvm.features.access.ssh_key.service import SshKey, checked_name, describe_key, parse_keys, saving_command
from girginosvm.state.reader import Reader

SshKeys = Annotated[str, field("SSH public keys, as in an authorized_keys file.", max_length=64 * 1024)]
SavedKeys = Annotated[
    tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME_LENGTH)], ...],
    field("Saved SSH keys, by name or ID. They are added to `ssh_keys`.", resource="ssh-key", max_length=MAX_KEYS),
]
_Key = Annotated[str, field("Saved key, by name or ID.", resource="ssh-key", min_length=1, max_length=MAX_NAME_LENGTH)]


class SshKeyList(msgspec.Struct, frozen=True):
    """All saved keys of the customer, by name. ``limit``: how many it can save."""

    items: list[SshKey]
    limit: int


def resolve(reader: Reader, tenant: Tenant, text: str) -> str | None:
    """Return the ID of the customer's key with this ID or name."""
    sql = "SELECT id FROM ssh_key WHERE customer = ?1 AND user = '' AND ?2 IN (id, name) ORDER BY id <> ?2 LIMIT 1"
    found: str | None = reader.value(sql, (tenant.customer, text))
    return found


def chosen_keys(reader: Reader, tenant: Tenant, saved: tuple[str, ...], pasted: str) -> tuple[str, ...]:
    """Return the saved keys with these IDs and the pasted ones, each once. Raises Invalid, about ``ssh_keys``."""
    lines = [get_key(reader, tenant.customer, key).public_key for key in saved]
    return parse_keys("\n".join([*lines, tidy_pasted_keys(pasted)]), "/ssh_keys")


@tenant_action("GET /v1/ssh-keys", role=TenantRole.READER, summary="List saved SSH keys", response=SshKeyList)
class ListOwnSshKeys(TenantQuery, frozen=True, kw_only=True):
    """All users of the customer share them."""

    def fetch(self, reader: Reader, tenant: Tenant) -> SshKeyList:
        return SshKeyList([describe_key(key) for key in keys_of(reader, tenant.customer)], MAX_SAVED_KEYS)


@tenant_action("POST /v1/ssh-keys", role=TenantRole.MEMBER, summary="Save an SSH key", response=SshKey, status=201)
class SaveOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """A VM gets the key only if a request names it in `saved_keys`."""

    public_key: Annotated[str, field("One public key, in the format of OpenSSH or PuTTY.", max_length=8 * 1024)]
    name: Annotated[str, field("Its name; empty: the comment of the key.", max_length=MAX_NAME_LENGTH)] = ""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return saving_command(tenant.customer, self.public_key, self.name, keys_of(reader, tenant.customer))

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> SshKey:
        return describe_key(get_key(reader, tenant.customer, value["key"]))


@tenant_action("PATCH /v1/ssh-keys/{key}", role=TenantRole.MEMBER, summary="Rename a saved SSH key", response=SshKey)
class RenameOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """The key itself cannot be changed."""

    key: _Key
    name: Annotated[str, field("The new name.", max_length=MAX_NAME_LENGTH)]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RenameSshKey(customer=tenant.customer, key=self.key, name=checked_name(self.name))

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> SshKey:
        return describe_key(get_key(reader, tenant.customer, value["key"]))


@tenant_action("DELETE /v1/ssh-keys/{key}", role=TenantRole.MEMBER, summary="Delete a saved SSH key", status=204)
class DeleteOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """VMs that already have the key keep it, even after a rebuild that names no other keys."""

    key: _Key

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveSshKey(customer=tenant.customer, key=self.key)


ACTIONS: Final = (ListOwnSshKeys, SaveOwnSshKey, RenameOwnSshKey, DeleteOwnSshKey)
