"""Commands that set up, use and remove the second factor of an operator.

A node compares a code with the secret, and proposes the result. ``apply`` decides whether it counts, so that a code
works once and the limit of wrong codes holds, also with parallel attempts on several nodes.
"""

from __future__ import annotations

from typing import Annotated, Any

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import token_ownership
from girginosvm.features.access.auth.commands import UserRef, get_user
from girginosvm.features.access.auth.records import Account
from girginosvm.features.access.auth.responses import UserResult
from girginosvm.features.access.auth.second_factor import recovery_codes, service
from girginosvm.features.access.auth.second_factor.service import SecondFactor
from girginosvm.features.access.auth.sessions import Hash
from girginosvm.state.tx import Tx

UserId = Annotated[str, field("ID of the user.", max_length=64)]
FactorId = Annotated[str, field("ID of the second factor with which the code was compared.", max_length=64)]
CodeHashes = Annotated[tuple[Hash, ...], field("SHA-256 of each recovery code.", max_length=recovery_codes.COUNT)]


@action(
    "POST /v1/auth/second-factors",
    permission="self.report",
    summary="Store the secret of a second factor that is not confirmed yet",
    audit="begin to set up a second factor",
    response=dict[str, Any],
    levels=(3,),
)
class BeginSecondFactor(Command, frozen=True, kw_only=True):
    """Replaces a secret that was never confirmed."""

    user: UserId
    secret: Annotated[str, field("The secret.", secret="seal", max_length=256)]

    def apply(self, tx: Tx) -> dict[str, Any]:
        account = get_user(tx, self.user)
        if service.find_confirmed(tx, account.id):
            raise already_enabled(account)
        service.delete_app(tx, account.id)
        tx.insert("second_factor", user=account.id, id=tx.new_id(), sealed_secret=self.secret)
        return {}


@action(
    "POST /v1/auth/second-factors/use",
    permission="self.report",
    summary="Record a code that was entered",
    audit="enter a code",
    response=dict[str, Any],
    levels=(3,),
)
class UseCode(Command, frozen=True, kw_only=True):
    """Answers whether the code is accepted. A wrong code is not a refusal, which would undo its count."""

    user: UserId
    factor: FactorId
    step: Annotated[int, field("Time step of the code; 0: it is not one of the app.", ge=0, le=2**53)] = 0
    recovery_hash: Annotated[str, field("SHA-256 of the recovery code, if it is one.", max_length=64)] = ""

    def apply(self, tx: Tx) -> dict[str, Any]:
        account, factor = _get_factor(tx, self.user, self.factor)
        if service.use_recovery_code(tx, self.user, self.recovery_hash):
            service.clear_failures(tx, self.user)
            _event(tx, "user.recovery-code-used", account, count=service.count_recovery_codes(tx, self.user))
            return {"accepted": True}
        service.check_pause(factor.failures, factor.failed_at_ms, tx.log_time_ms)
        if self.step > factor.last_step:
            tx.execute("UPDATE second_factor SET last_step = ?, failures = 0 WHERE user = ?", (self.step, self.user))
            return {"accepted": True}
        sql = "UPDATE second_factor SET failures = failures + 1, failed_at_ms = ? WHERE user = ?"
        tx.execute(sql, (tx.log_time_ms, self.user))
        if (factor.failures + 1) % service.MAX_FAILURES == 0:
            _event(tx, "sign-in.codes-wrong", account, count=factor.failures + 1)
        return {"accepted": False}


@action(
    "POST /v1/auth/second-factors/recovery-codes",
    permission="self.report",
    summary="Store new recovery codes, and confirm the second factor",
    audit="store recovery codes",
    response=dict[str, Any],
    levels=(3,),
)
class StoreRecoveryCodes(Command, frozen=True, kw_only=True):
    """Proposed after a code was accepted. The first time, it ends the user's other sessions: they had no code."""

    user: UserId
    factor: FactorId
    hashes: CodeHashes
    session: Annotated[str, field("SHA-256 of the token of the session that stays.", max_length=64)] = ""

    def apply(self, tx: Tx) -> dict[str, Any]:
        account, factor = _get_factor(tx, self.user, self.factor)
        service.replace_recovery_codes(tx, self.user, self.hashes)
        if not factor.confirmed:
            tx.execute("UPDATE second_factor SET confirmed = 1 WHERE user = ?", (self.user,))
            service.end_other_sessions(tx, self.user, self.session)
        _event(tx, "user.recovery-codes-replaced" if factor.confirmed else "user.totp-enabled", account)
        return {}


@action(
    "POST /v1/auth/second-factors/removal",
    permission="self.report",
    summary="Remove a second factor",
    audit="remove the second factor",
    response=UserResult,
    levels=(3,),
)
class RemoveSecondFactor(Command, frozen=True, kw_only=True):
    """Proposed after a code was accepted."""

    user: UserId
    factor: FactorId

    def apply(self, tx: Tx) -> UserResult:
        account, _ = _get_factor(tx, self.user, self.factor)
        service.delete_app(tx, self.user)
        _event(tx, "user.totp-disabled", account)
        return UserResult(self.user)


@action(
    "DELETE /v1/users/{user}/totp",
    cli="user totp reset",
    permission="user.totp",
    summary="Remove the second factor of a user who has lost it",
    audit="reset the second factor of {user}",
    response=UserResult,
    levels=(3,),
    destructive=True,
    preview_path="/v1/users/{user}/totp",
    examples=("girginosvm user totp reset ada@example.org",),
)
class ResetSecondFactor(Command, frozen=True, kw_only=True):
    """Deletes the secret of the app, the passkeys and the recovery codes, and ends the user's sessions. The password
    alone then signs in. Root on a node can reset any user; administrators can reset everybody but themselves."""

    user: UserRef

    def apply(self, tx: Tx) -> UserResult:
        account, actor = get_user(tx, self.user), tx.actor
        is_own_token = actor.kind == "token" and actor.name in token_ownership.tokens_created_by(tx, account.email)
        if actor.id == account.id or is_own_token:
            raise Forbidden(
                "own-account",
                phrase(
                    "you cannot reset your own second factor; if you have a code, remove it with: girginosvm user "
                    "totp disable"
                ),
                hint=phrase("ask another administrator, or run the command as root on a node"),
            )
        if service.find(tx, account.id) is None and not service.factor_ids(tx, account.id):
            raise service.missing_error()
        service.delete(tx, account.id)
        tx.execute("DELETE FROM session WHERE user = ?", (account.id,))
        _event(tx, "user.totp-reset", account)
        return UserResult(account.id)


def already_enabled(account: Account) -> Conflict:
    """Return the error for a user who tries to set up a further second factor."""
    return Conflict(
        "second-factor-exists",
        phrase("{email} has a second factor already", email=account.email),
        hint=phrase("to use another app, remove it first: girginosvm user totp disable"),
    )


def _get_factor(tx: Tx, user: str, factor_id: str) -> tuple[Account, SecondFactor]:
    factor = service.find(tx, user)
    if factor is None or factor.id != factor_id:
        raise service.missing_error()
    return get_user(tx, user), factor


def _event(tx: Tx, kind: str, account: Account, **values: int) -> None:
    tx.event(kind, "user", account.id, event_text(kind, email=account.email, **values))
