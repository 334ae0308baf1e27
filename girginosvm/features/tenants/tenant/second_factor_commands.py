"""Commands about the second factor of a tenant. The agent checks a code; the log makes sure that it works once."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.sessions import Hash
from girginosvm.features.access.auth.sign_in_attempts import LOCKOUT_MS, MAX_ATTEMPTS, lockout_error
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.tenants.tenant import service
from girginosvm.features.tenants.tenant.fields import Id
from girginosvm.features.tenants.tenant.records import (
    SecondFactor,
    TenantUser,
    confirmed_second_factor,
    find_second_factor,
    get_user,
    has_second_factor,
)
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_Answer = dict[str, str]


class CheckedCode(msgspec.Struct, frozen=True, kw_only=True):
    """What a user has entered: the time step of a correct code of the app, or else the hash of the text."""

    step: int = 0
    recovery_hash: str = ""


EnteredCode = Annotated[CheckedCode, field("The code of the second factor, as the agent has checked it.")]
NO_CODE: Final = CheckedCode()


def wrong_code() -> Forbidden:
    """Return the error for a code that is wrong or was used before."""
    return Forbidden("code-wrong", phrase("the code is wrong, or was used before; enter the next one of your app"))


def check_attempts(factor: SecondFactor, now_ms: int) -> None:
    """Raise Unauthenticated ``locked-out`` while a user must not try another code."""
    if factor.attempts >= MAX_ATTEMPTS and now_ms < factor.last_attempt_at_ms + LOCKOUT_MS:
        raise lockout_error(factor.last_attempt_at_ms + LOCKOUT_MS - now_ms)


def require_no_app(db: Database, user: TenantUser) -> None:
    """Raise Conflict ``second-factor-exists`` if the user has an authenticator app."""
    if confirmed_second_factor(db, user.id):
        raise Conflict("second-factor-exists", phrase("{email} has a second factor already", email=user.email))


def use_code(tx: Tx, user: str, code: CheckedCode) -> None:
    """Use up the code of a user who has a second factor. Raises Forbidden ``code-wrong`` unless it is a new one."""
    if not has_second_factor(tx, user):
        return
    app = confirmed_second_factor(tx, user)
    sql = "DELETE FROM tenant_recovery_code WHERE user = ? AND code_hash = ?"
    if (app is None or code.step <= app.last_step) and not tx.execute(sql, (user, code.recovery_hash)):
        raise wrong_code()
    tx.execute(
        "UPDATE tenant_second_factor SET last_step = max(last_step, ?), attempts = 0 WHERE user = ?", (code.step, user)
    )


@action(
    "POST /v1/tenants/code-attempt",
    permission="tenant.report",
    summary="Count a tenant's attempt to enter a code",
    audit="count a code of a tenant",
    response=_Answer,
    levels=(3,),
)
class CountTenantCode(Command, frozen=True, kw_only=True):
    """Proposed after a correct password or link, before the code is checked. So the limit holds for all nodes."""

    customer: Id
    user: Id

    def apply(self, tx: Tx) -> _Answer:
        user, factor = get_user(tx, self.customer, self.user), confirmed_second_factor(tx, self.user)
        if factor is None:
            return {}
        check_attempts(factor, tx.log_time_ms)
        attempts = factor.attempts + 1 if tx.log_time_ms < factor.last_attempt_at_ms + LOCKOUT_MS else 1
        tx.execute(
            "UPDATE tenant_second_factor SET attempts = ?, last_attempt_at_ms = ? WHERE user = ?",
            (attempts, tx.log_time_ms, user.id),
        )
        if attempts == MAX_ATTEMPTS:
            service.log_event(tx, "tenant.codes-locked", user, count=MAX_ATTEMPTS)
        return {}


@action(
    "POST /v1/tenants/second-factor",
    permission="tenant.report",
    summary="Record the secret of a tenant's second factor",
    audit="begin to set up a tenant's second factor",
    response=_Answer,
    levels=(3,),
)
class RecordTenantSecret(Command, frozen=True, kw_only=True):
    """It replaces one that was never confirmed."""

    customer: Id
    user: Id
    secret: Annotated[str, field("The secret of the app.", max_length=200, secret="seal")]

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        require_no_app(tx, user)
        tx.execute("INSERT OR REPLACE INTO tenant_second_factor VALUES (?, ?, 0, 0, 0, 0)", (user.id, self.secret))
        return {}


@action(
    "POST /v1/tenants/second-factor/confirmation",
    permission="tenant.report",
    summary="Confirm a tenant's second factor",
    audit="confirm a tenant's second factor",
    response=_Answer,
    levels=(3,),
)
class ConfirmTenantSecret(Command, frozen=True, kw_only=True):
    """Ends all sessions of the user but ``session``, since they were opened without a code."""

    customer: Id
    user: Id
    session: Id
    checked: Annotated[Hash, field("SHA-256 of the stored secret with which the code was checked.")]
    step: Annotated[int, field("Time step of the code.", ge=0, le=2**53)]
    recovery_hashes: Annotated[tuple[Hash, ...], field("SHA-256 of each recovery code.", max_length=20)]

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user, factor = get_user(tx, self.customer, self.user), find_second_factor(tx, self.user)
        if factor is None or factor.is_confirmed or digest(factor.secret) != self.checked:
            raise wrong_code()
        sql = "UPDATE tenant_second_factor SET is_confirmed = 1, last_step = ? WHERE user = ?"
        tx.execute(sql, (self.step, user.id))
        service.replace_recovery_codes(tx, user.id, self.recovery_hashes)
        service.end_other_sessions(tx, user.id, self.session)
        service.log_event(tx, "tenant.second-factor-added", user)
        return {}


@action(
    "POST /v1/tenants/second-factor/removal",
    permission="tenant.report",
    summary="Remove a tenant's own second factor",
    audit="remove a tenant's second factor",
    response=_Answer,
    levels=(3,),
)
class RemoveTenantSecret(Command, frozen=True, kw_only=True):
    """If the customer requires a second factor, the user has to set up a new one next."""

    customer: Id
    user: Id
    code: EnteredCode

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        use_code(tx, user.id, self.code)
        service.delete_app(tx, user.id)
        service.log_event(tx, "tenant.second-factor-removed", user)
        return {}
