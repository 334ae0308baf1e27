"""The commands about the passkeys of a tenant. The agent proposes them after it has checked who asks."""

from __future__ import annotations

from typing import Any

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.second_factor.commands import CodeHashes
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.features.access.passkey.fields import IsVerified, NewKey, PasskeyName, PasskeyRef, Signature
from girginosvm.features.access.passkey.records import get_own
from girginosvm.features.access.passkey.responses import PasskeyResult
from girginosvm.features.tenants.tenant import records, service
from girginosvm.features.tenants.tenant.fields import Id
from girginosvm.state.tx import Tx

_Answer = dict[str, Any]


class _OfUser(Command, frozen=True, kw_only=True):
    """A command about one user. It also works while the customer is suspended."""

    customer: Id
    user: Id

    def _load_user(self, tx: Tx) -> records.TenantUser:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        return records.get_user(tx, self.customer, self.user)


@action(
    "POST /v1/tenants/passkey",
    permission="tenant.report",
    summary="Record a tenant's new passkey",
    audit="add a tenant's passkey",
    response=_Answer,
    levels=(4, 5),
)
class RecordTenantPasskey(_OfUser, frozen=True, kw_only=True):
    """A user's first second factor ends the other sessions. The recovery codes count only if the user has none."""

    session: Id
    name: PasskeyName
    key: NewKey
    hashes: CodeHashes
    is_verified: IsVerified = False

    def apply(self, tx: Tx) -> _Answer:
        user = self._load_user(tx)
        if not records.has_second_factor(tx, user.id):
            service.end_other_sessions(tx, user.id, self.session)
            service.delete_app(tx, user.id)  # an unconfirmed one, for which the password was enough
        passkey = passkeys.add(tx, "portal", user.id, self.name, self.key, is_verified=self.is_verified)
        gets_codes = not records.recovery_hashes(tx, user.id)
        if gets_codes:
            service.replace_recovery_codes(tx, user.id, self.hashes)
        service.log_event(tx, "tenant.passkey-added", user, name=passkey.name)
        return {"id": passkey.id, "name": passkey.name, "gets_codes": gets_codes}


@action(
    "POST /v1/tenants/passkey/use",
    permission="tenant.report",
    summary="Record a signature of a tenant's passkey",
    audit="use a tenant's passkey",
    response=_Answer,
    levels=(4,),
)
class UseTenantPasskey(_OfUser, frozen=True, kw_only=True):
    """Answers whether it is accepted. A wrong counter is not a refusal, which would undo its event."""

    signature: Signature

    def apply(self, tx: Tx) -> _Answer:
        user = self._load_user(tx)
        passkey = passkeys.require(tx, user.id, self.signature.passkey)
        is_accepted = passkeys.use(tx, passkey, self.signature)
        kind = "tenant.passkey-used" if is_accepted else "tenant.passkey-refused"
        service.log_event(tx, kind, user, name=passkey.name)
        return {"accepted": is_accepted}


@action(
    "POST /v1/tenants/passkey/name",
    permission="tenant.report",
    summary="Rename a tenant's passkey",
    audit="rename a tenant's passkey",
    response=PasskeyResult,
    levels=(4,),
)
class RenameTenantPasskey(_OfUser, frozen=True, kw_only=True):
    """The names of one user's passkeys differ."""

    passkey: PasskeyRef
    name: PasskeyName

    def apply(self, tx: Tx) -> PasskeyResult:
        user = self._load_user(tx)
        passkey = get_own(tx, user.id, self.passkey)
        name = passkeys.rename(tx, passkey, self.name)
        service.log_event(tx, "tenant.passkey-renamed", user, former=passkey.name, name=name)
        return PasskeyResult(passkey.id, name)


@action(
    "POST /v1/tenants/passkey/removal",
    permission="tenant.report",
    summary="Remove a tenant's passkey",
    audit="delete a tenant's passkey",
    response=PasskeyResult,
    levels=(4,),
)
class RemoveTenantPasskey(_OfUser, frozen=True, kw_only=True):
    """Ends the user's other sessions, since whoever has the device may have opened one."""

    session: Id
    passkey: PasskeyRef

    def apply(self, tx: Tx) -> PasskeyResult:
        user = self._load_user(tx)
        passkey = get_own(tx, user.id, self.passkey)
        passkeys.delete(tx, passkey)
        service.delete_needless_codes(tx, user.id)
        service.end_other_sessions(tx, user.id, self.session)
        service.log_event(tx, "tenant.passkey-removed", user, name=passkey.name)
        return PasskeyResult(passkey.id, passkey.name)


@action(
    "POST /v1/tenants/recovery-codes",
    permission="tenant.report",
    summary="Record a tenant's new recovery codes",
    audit="replace a tenant's recovery codes",
    response=_Answer,
    levels=(4,),
)
class RecordTenantCodes(_OfUser, frozen=True, kw_only=True):
    """Passkeys and the authenticator app share these codes."""

    hashes: CodeHashes

    def apply(self, tx: Tx) -> _Answer:
        user = self._load_user(tx)
        if not records.has_second_factor(tx, user.id):
            raise Conflict("second-factor-missing", phrase("this user has no second factor"))
        service.replace_recovery_codes(tx, user.id, self.hashes)
        service.log_event(tx, "tenant.codes-replaced", user)
        return {}
