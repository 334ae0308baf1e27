"""The commands about the passkeys of operators. A node proposes them after it has checked who asks."""

from __future__ import annotations

from typing import Annotated, Any

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.access.auth import sessions
from girginosvm.features.access.auth.commands import get_user
from girginosvm.features.access.auth.records import find_session
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.auth.second_factor.commands import CodeHashes, UserId
from girginosvm.features.access.auth.tokens import digest, invalid_token
from girginosvm.features.access.passkey import errors, records, service
from girginosvm.features.access.passkey.fields import IsVerified, NewKey, PasskeyName, PasskeyRef, Signature
from girginosvm.features.access.passkey.responses import PasskeyResult
from girginosvm.state.tx import Tx

_Answer = dict[str, Any]
_Session = Annotated[str, field("SHA-256 of the token of the session that asks; empty for root.", max_length=64)]


@action(
    "POST /v1/auth/passkey-records",
    permission="self.report",
    summary="Store a new passkey",
    audit="add a passkey",
    response=_Answer,
    levels=(4, 5),
)
class StorePasskey(Command, frozen=True, kw_only=True):
    """A user's first second factor ends the other sessions. The recovery codes count only if the user has none."""

    user: UserId
    session: _Session
    name: PasskeyName
    key: NewKey
    hashes: CodeHashes
    is_verified: IsVerified = False

    def apply(self, tx: Tx) -> _Answer:
        _require_session(tx, self.session)
        if not second_factors.factor_ids(tx, self.user):
            second_factors.end_other_sessions(tx, self.user, self.session)
            second_factors.delete_app(tx, self.user)  # an unconfirmed one, for which the password was enough
        passkey = service.add(tx, "panel", self.user, self.name, self.key, is_verified=self.is_verified)
        gets_codes = not second_factors.count_recovery_codes(tx, self.user)
        if gets_codes:
            second_factors.replace_recovery_codes(tx, self.user, self.hashes)
        _event(tx, "user.passkey-added", self.user, name=passkey.name)
        return {"id": passkey.id, "name": passkey.name, "gets_codes": gets_codes}


@action(
    "POST /v1/auth/passkey-records/use",
    permission="self.report",
    summary="Record a signature of a passkey",
    audit="use a passkey",
    response=_Answer,
    levels=(4, 5),
)
class UsePasskey(Command, frozen=True, kw_only=True):
    """Answers whether it is accepted. A wrong counter is not a refusal, which would undo its event."""

    user: UserId
    signature: Signature
    checked: Annotated[str, field("SHA-256 of the hash of the password that came with it.", max_length=64)] = ""
    is_verified: IsVerified = False

    def apply(self, tx: Tx) -> _Answer:
        passkey = service.require(tx, self.user, self.signature.passkey)
        is_accepted = service.use(tx, passkey, self.signature)
        if is_accepted and self.checked == digest(get_user(tx, self.user).password_hash):
            service.accept_with_password(tx, passkey.id, is_verified=self.is_verified)
        _event(tx, "user.passkey-used" if is_accepted else "user.passkey-refused", self.user, name=passkey.name)
        return {"accepted": is_accepted}


@action(
    "POST /v1/auth/passkey-records/session",
    permission="self.report",
    summary="Create a session for a passkey alone",
    audit="sign in",
    response=_Answer,
    levels=(4,),
)
class OpenPasskeySession(Command, frozen=True, kw_only=True):
    """Proposed after its signature was accepted. The counts of wrong passwords and codes stay as they are."""

    user: UserId
    passkey: PasskeyRef
    token_hash: sessions.Hash
    address: sessions.Address

    def apply(self, tx: Tx) -> _Answer:
        service.require_alone(tx, self.user, self.passkey)
        account = get_user(tx, self.user)
        if account.disabled or account.must_change:
            raise errors.not_accepted()
        return sessions.create_session(tx, account, self.token_hash, self.address, 0)


@action(
    "POST /v1/auth/passkey-records/name",
    permission="self.report",
    summary="Store another name of a passkey",
    audit="rename a passkey",
    response=PasskeyResult,
    levels=(4,),
)
class StorePasskeyName(Command, frozen=True, kw_only=True):
    """The names of one user's passkeys differ."""

    user: UserId
    session: _Session
    passkey: PasskeyRef
    name: PasskeyName

    def apply(self, tx: Tx) -> PasskeyResult:
        _require_session(tx, self.session)
        passkey = records.get_own(tx, self.user, self.passkey)
        name = service.rename(tx, passkey, self.name)
        _event(tx, "user.passkey-renamed", self.user, former=passkey.name, name=name)
        return PasskeyResult(passkey.id, name)


@action(
    "POST /v1/auth/passkey-records/removal",
    permission="self.report",
    summary="Remove a passkey",
    audit="delete a passkey",
    response=PasskeyResult,
    levels=(4,),
)
class RemovePasskey(Command, frozen=True, kw_only=True):
    """Ends the user's other sessions, since whoever has the device may have opened one."""

    user: UserId
    session: _Session
    passkey: PasskeyRef

    def apply(self, tx: Tx) -> PasskeyResult:
        _require_session(tx, self.session)
        passkey = records.get_own(tx, self.user, self.passkey)
        service.delete(tx, passkey)
        second_factors.delete_needless_codes(tx, self.user)
        second_factors.end_other_sessions(tx, self.user, self.session)
        _event(tx, "user.passkey-removed", self.user, name=passkey.name)
        return PasskeyResult(passkey.id, passkey.name)


@action(
    "POST /v1/auth/passkey-records/recovery-codes",
    permission="self.report",
    summary="Store new recovery codes for a user with passkeys",
    audit="store recovery codes",
    response=_Answer,
    levels=(4,),
)
class StorePasskeyCodes(Command, frozen=True, kw_only=True):
    """Passkeys and the authenticator app share these codes."""

    user: UserId
    session: _Session
    hashes: CodeHashes

    def apply(self, tx: Tx) -> _Answer:
        _require_session(tx, self.session)
        if not second_factors.factor_ids(tx, self.user):
            raise second_factors.missing_error()
        second_factors.replace_recovery_codes(tx, self.user, self.hashes)
        _event(tx, "user.recovery-codes-replaced", self.user)
        return {}


@action(
    "POST /v1/auth/passkey-records/recovery",
    permission="self.report",
    summary="Use up a recovery code of a user who has no authenticator app",
    audit="enter a code",
    response=_Answer,
    levels=(4,),
)
class UsePasskeyCode(Command, frozen=True, kw_only=True):
    """Wrong ones are not counted, since they cannot be guessed."""

    user: UserId
    recovery_hash: sessions.Hash

    def apply(self, tx: Tx) -> _Answer:
        if not second_factors.use_recovery_code(tx, self.user, self.recovery_hash):
            raise errors.wrong_recovery_code()
        _event(tx, "user.recovery-code-used", self.user, count=second_factors.count_recovery_codes(tx, self.user))
        return {}


def _require_session(tx: Tx, token_hash: str) -> None:
    """Refuse a read-only session, and one that a reset has ended since the request was checked."""
    if token_hash and find_session(tx, token_hash) is None:
        raise invalid_token()


def _event(tx: Tx, kind: str, user: str, **values: str | int) -> None:
    tx.event(kind, "user", user, event_text(kind, email=get_user(tx, user).email, **values))
