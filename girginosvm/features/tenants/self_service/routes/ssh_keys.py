"""The routes for the SSH keys that a customer has saved, and the choice of keys for a VM."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.pasted_keys import tidy_pasted_keys
from girginosvm.core.parsing.ssh_keys import MAX_KEYS, fingerprint, parse_authorized_keys, split_key
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.ssh_key.commands import RemoveSshKey, RenameSshKey, SaveSshKey
from girginosvm.features.access.ssh_key.records import MAX_NAME_LENGTH, MAX_SAVED_KEYS, SavedKey, get_key, keys_of
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader

SshKeys = Annotated[str, field("SSH public keys, as in an authorized_keys file.", max_length=64 * 1024)]
SavedKeys = Annotated[
    tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_NAME_LENGTH)], ...],
    field("Saved SSH keys, by name or ID. They are added to `ssh_keys`.", resource="ssh-key", max_length=MAX_KEYS),
]
_Key = Annotated[str, field("Saved key, by name or ID.", resource="ssh-key", min_length=1, max_length=MAX_NAME_LENGTH)]
_SUFFIX_LENGTH: Final = 6


class SshKey(msgspec.Struct, frozen=True, kw_only=True):
    """A saved public key. ``fingerprint`` is as `ssh-keygen -l` shows it."""

    id: str
    name: str
    public_key: str
    fingerprint: str
    created_by: str
    created_at: str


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
    return _parse("\n".join([*lines, tidy_pasted_keys(pasted)]), "/ssh_keys")


def _parse(text: str, pointer: str) -> tuple[str, ...]:
    try:
        return parse_authorized_keys((text,)) if text.strip() else ()
    except Invalid as error:
        (fault,) = error.field_errors
        raise _invalid(pointer, fault.message or fault.detail) from error


def _invalid(pointer: str, detail: Message | str) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))


def _checked_name(text: str) -> str:
    name = " ".join(text.split())
    if not name or not name.isprintable():
        raise _invalid("/name", phrase("expected one line of at most {maximum} characters", maximum=MAX_NAME_LENGTH))
    return name


def _name_for(key: str, saved: list[SavedKey]) -> str:
    """Return the key's comment, or else its type. If another key has that name, a part of the fingerprint is added."""
    kind, _, comment = split_key(key)
    name = " ".join((comment or kind)[: MAX_NAME_LENGTH - _SUFFIX_LENGTH - 1].split())
    suffix = fingerprint(key).removeprefix("SHA256:")[:_SUFFIX_LENGTH]
    return f"{name} {suffix}" if any(each.name == name for each in saved) else name


def _describe(key: SavedKey) -> SshKey:
    return SshKey(
        id=key.id,
        name=key.name,
        public_key=key.public_key,
        fingerprint=key.fingerprint,
        created_by=key.created_by,
        created_at=rfc3339(key.created_at_ms),
    )


@tenant_action("GET /v1/ssh-keys", role=TenantRole.READER, summary="List saved SSH keys", response=SshKeyList)
class ListOwnSshKeys(TenantQuery, frozen=True, kw_only=True):
    """All users of the customer share them."""

    def fetch(self, reader: Reader, tenant: Tenant) -> SshKeyList:
        return SshKeyList([_describe(key) for key in keys_of(reader, tenant.customer)], MAX_SAVED_KEYS)


@tenant_action("POST /v1/ssh-keys", role=TenantRole.MEMBER, summary="Save an SSH key", response=SshKey, status=201)
class SaveOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """A VM gets the key only if a request names it in `saved_keys`."""

    public_key: Annotated[str, field("One public key, in the format of OpenSSH or PuTTY.", max_length=8 * 1024)]
    name: Annotated[str, field("Its name; empty: the comment of the key.", max_length=MAX_NAME_LENGTH)] = ""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        keys = _parse(tidy_pasted_keys(self.public_key), "/public_key")
        if len(keys) != 1:
            detail = phrase("these are several keys; save each by itself") if keys else phrase("there is no SSH key")
            raise _invalid("/public_key", detail)
        name = _checked_name(self.name) if self.name.strip() else _name_for(keys[0], keys_of(reader, tenant.customer))
        return SaveSshKey(customer=tenant.customer, name=name, public_key=keys[0], fingerprint=fingerprint(keys[0]))

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> SshKey:
        return _describe(get_key(reader, tenant.customer, value["key"]))


@tenant_action("PATCH /v1/ssh-keys/{key}", role=TenantRole.MEMBER, summary="Rename a saved SSH key", response=SshKey)
class RenameOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """The key itself cannot be changed."""

    key: _Key
    name: Annotated[str, field("The new name.", max_length=MAX_NAME_LENGTH)]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RenameSshKey(customer=tenant.customer, key=self.key, name=_checked_name(self.name))

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> SshKey:
        return _describe(get_key(reader, tenant.customer, value["key"]))


@tenant_action("DELETE /v1/ssh-keys/{key}", role=TenantRole.MEMBER, summary="Delete a saved SSH key", status=204)
class DeleteOwnSshKey(TenantCommand, frozen=True, kw_only=True):
    """VMs that have got the key keep it, also through a rebuild that names no other keys."""

    key: _Key

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveSshKey(customer=tenant.customer, key=self.key)


ACTIONS: Final = (ListOwnSshKeys, SaveOwnSshKey, RenameOwnSshKey, DeleteOwnSshKey)
