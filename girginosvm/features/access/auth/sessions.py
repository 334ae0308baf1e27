"""Sessions: signing in and out, and changing one's own password.

Passwords arrive as argon2id hashes and tokens as SHA-256 hashes, so the log holds no secrets. Commands with the
permission ``self.report`` are proposed by a node after it has checked a password or a token; no user can send them.
"""

from __future__ import annotations

from typing import Annotated, Any, Final

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Conflict, Forbidden, Unauthenticated
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import legacy, responses, sign_in_attempts, sign_in_settings, tokens
from girginosvm.features.access.auth.commands import Password
from girginosvm.features.access.auth.records import Account, Session, find_account_by_id, find_session
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.passkey.errors import passkey_or_code_required
from girginosvm.features.access.passkey.fields import Assertion
from girginosvm.features.access.passkey.records import passkeys_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A session can be renewed in its last five minutes.
REFRESH_WINDOW_MS: Final = 5 * 60 * 1000
Address = Annotated[str, field("Client address.", max_length=64)]
Answer = dict[str, Any]
Hash = Annotated[str, field("SHA-256, hex.", pattern=r"^[0-9a-f]{64}$", pattern_help="64 hexadecimal digits")]


@action(
    "POST /v1/auth/attempt",
    permission="self.report",
    summary="Record a sign-in attempt",
    audit="sign-in attempt",
    response=Answer,
    levels=(1, 2),
    name="CountAttempt",
)
class RecordSignInAttempt(Command, frozen=True, kw_only=True):
    """Recorded before the password is checked. The order of the log makes the limit apply to parallel attempts on
    several nodes, too."""

    email: Annotated[str, field("E-mail address as entered, in lowercase. The user may not exist.", max_length=254)]
    address: Address

    def apply(self, tx: Tx) -> Answer:
        _record_attempt(tx, self.email, self.address)
        return {}


@since(version=2, before=legacy.record_sign_in_attempt)
def _record_attempt(tx: Tx, email: str, address: str) -> None:
    sign_in_attempts.check(tx, email, address, tx.log_time_ms)
    sign_in_attempts.record_attempt(tx, email, address)


@action(
    "POST /v1/auth/attempt/withdrawal",
    permission="self.report",
    summary="Withdraw a sign-in attempt",
    audit="withdraw a sign-in attempt",
    response=Answer,
    levels=(3,),
)
class WithdrawSignInAttempt(Command, frozen=True, kw_only=True):
    """Proposed when the password was correct but no session begins, for example because a code is needed first."""

    email: Annotated[str, field("The name for which the attempt was recorded.", max_length=254)]
    address: Address

    def apply(self, tx: Tx) -> Answer:
        sign_in_attempts.withdraw_attempt(tx, self.email, self.address)
        return {}


@action(
    "POST /v1/auth/session",
    permission="self.report",
    summary="Create a session",
    audit="sign in",
    response=Answer,
    levels=(1, 2, 3),
)
class OpenSession(Command, frozen=True, kw_only=True):
    """Proposed after the password was checked. ``checked`` identifies the password: if it was changed in the meantime,
    no session is created. Also deletes expired sessions."""

    user: Annotated[str, field("User's id.", max_length=64)]
    token_hash: Hash
    address: Address
    checked: Annotated[str, field("SHA-256 of the stored password hash, hex.", max_length=64, since=2)] = ""
    factor: Annotated[str, field("ID of the second factor whose code was accepted.", max_length=64, since=3)] = ""

    def apply(self, tx: Tx) -> Answer:
        account = find_account_by_id(tx, self.user)
        if account is None or account.disabled or not self._has_checked_password(tx, account):
            raise Unauthenticated("sign-in-failed", phrase("wrong e-mail address or password"))
        check_factor(tx, account, self.factor)
        return create_session(tx, account, self.token_hash, self.address, _record_success(tx, account, self.address))

    @since(version=2, before=legacy.accept_any_password)
    def _has_checked_password(self, tx: Tx, account: Account) -> bool:
        return self.checked == tokens.digest(account.password_hash)


@since(version=2, before=legacy.record_success)
def _record_success(tx: Tx, account: Account, address: str) -> int:
    return sign_in_attempts.record_success(tx, account.id, account.email, address)


def code_required(db: Database, user: str) -> Unauthenticated:
    """Return the error for a correct password that came without the second factor."""
    if passkeys := passkeys_of(db, user):
        return passkey_or_code_required(passkeys, has_app=second_factors.find_confirmed(db, user) is not None)
    return Unauthenticated("code-required", phrase("this user has a second factor: send its code with the password"))


def check_factor(tx: Tx, account: Account, factor_id: str) -> None:
    """Raise Unauthenticated ``code-required`` if the user has a second factor other than the one that was checked."""
    factors = second_factors.factor_ids(tx, account.id)
    if factors and factor_id not in factors:
        raise code_required(tx, account.id)


def create_session(tx: Tx, account: Account, token_hash: str, address: str, failed_attempts: int) -> Answer:
    """Create a session and delete the expired ones. Its event mentions the failed attempts before the sign-in."""
    tx.execute("DELETE FROM session WHERE expires_at_ms <= ?", (tx.log_time_ms,))
    expires_at_ms = tx.log_time_ms + sign_in_settings.session_ms(tx)
    tx.insert(
        "session",
        token_hash=token_hash,
        user=account.id,
        address=address,
        created_at_ms=tx.log_time_ms,
        expires_at_ms=expires_at_ms,
    )
    if failed_attempts:
        text = event_text("session.opened.after", email=account.email, address=address, count=failed_attempts)
    else:
        text = event_text("session.opened", email=account.email, address=address)
    tx.event("session.opened", "user", account.id, text)
    return {"expires_at_ms": expires_at_ms}


@action(
    "POST /v1/auth/replacement",
    permission="self.report",
    summary="Change the user's own password and create a session",
    audit="change own password",
    response=Answer,
    levels=(2, 3),
)
class ReplacePassword(Command, frozen=True, kw_only=True):
    """Proposed after the current password was checked. If it was changed in the meantime, the request fails. For a
    user with a second factor, the new session ends when the old one would have: only a code begins a new one."""

    user: Annotated[str, field("User's id.", max_length=64)]
    password: Password
    checked: Hash
    token_hash: Hash
    address: Address
    session: Annotated[str, field("SHA-256 of the token of the user's present session.", max_length=64, since=2)] = ""

    def apply(self, tx: Tx) -> Answer:
        account = find_account_by_id(tx, self.user)
        if account is None or account.disabled or self.checked != tokens.digest(account.password_hash):
            raise Forbidden("password-wrong", phrase("the current password is wrong"))
        continued = self._session_to_continue(tx)
        tx.execute("UPDATE user SET password_hash = ?, must_change = 0 WHERE id = ?", (self.password, self.user))
        tx.execute("DELETE FROM session WHERE user = ?", (self.user,))
        sign_in_attempts.forget_sources(tx, self.user)
        tx.event("user.password-set", "user", self.user, event_text("user.password-set", email=account.email))
        failed_attempts = sign_in_attempts.record_success(tx, account.id, account.email, self.address)
        answer = create_session(tx, account, self.token_hash, self.address, failed_attempts)
        if continued is None:
            return answer
        tx.execute(
            "UPDATE session SET created_at_ms = ?, expires_at_ms = ? WHERE token_hash = ?",
            (continued.created_at_ms, continued.expires_at_ms, self.token_hash),
        )
        return {"expires_at_ms": continued.expires_at_ms}

    def _session_to_continue(self, tx: Tx) -> Session | None:
        if not second_factors.factor_ids(tx, self.user):
            return None
        session = find_session(tx, self.session)
        if session is None or session.user != self.user:  # for example a read-only one
            raise tokens.invalid_token()
        return session


@action(
    "POST /v1/auth/rotation",
    permission="self.report",
    summary="Renew a session with a new token",
    audit="refresh session",
    response=Answer,
    levels=(1, 2),
)
class RotateSession(Command, frozen=True, kw_only=True):
    """The old token becomes invalid at the same time, so it can be used for one renewal only."""

    token_hash: Hash
    new_hash: Hash

    def apply(self, tx: Tx) -> Answer:
        session = find_session(tx, self.token_hash)
        if session is None or session.expires_at_ms <= tx.log_time_ms:
            raise Unauthenticated("token-invalid", phrase("invalid or expired token"))
        left_ms = session.expires_at_ms - tx.log_time_ms
        if left_ms > REFRESH_WINDOW_MS:
            wait_s = -(-(left_ms - REFRESH_WINDOW_MS) // 1000)
            detail = phrase(
                "a session can only be renewed in its last 5 minutes, which begin in {wait_s} s", wait_s=wait_s
            )
            raise Conflict("refresh-too-early", detail, retry_after_s=wait_s)
        expires_at_ms = _limit_session_end(tx, session, tx.log_time_ms + sign_in_settings.session_ms(tx))
        tx.execute(
            "UPDATE session SET token_hash = ?, expires_at_ms = ? WHERE token_hash = ?",
            (self.new_hash, expires_at_ms, self.token_hash),
        )
        return {"expires_at_ms": expires_at_ms}


@since(version=2, before=legacy.unlimited_session_end)
def _limit_session_end(tx: Tx, session: Session, expires_at_ms: int) -> int:
    """Return the end of a renewed session. Raises Conflict ``session-ends`` if it has reached its longest duration."""
    expires_at_ms = min(expires_at_ms, session.created_at_ms + sign_in_settings.MAX_SESSION_MS)
    if expires_at_ms <= session.expires_at_ms:
        raise Conflict(
            "session-ends",
            phrase("the session cannot be renewed: it ends 24 hours after sign-in"),
            hint=phrase("sign in again"),
        )
    return expires_at_ms


@action("POST /v1/auth/end", permission="self.report", summary="End a session", audit="sign out", response=Answer)
class CloseSession(Command, frozen=True, kw_only=True):
    """Does nothing if the session has ended already."""

    token_hash: Hash

    def apply(self, tx: Tx) -> Answer:
        account = tx.load_one(
            Account,
            "SELECT user.* FROM session JOIN user ON user.id = session.user WHERE token_hash = ?",
            (self.token_hash,),
        )
        if account is not None:
            tx.execute("DELETE FROM session WHERE token_hash = ?", (self.token_hash,))
            tx.event("session.closed", "user", account.id, event_text("session.closed", email=account.email))
        return {}


@action(
    "POST /v1/auth/login",
    cli="auth login",
    permission="self.login",
    summary="Sign in",
    response=responses.Session,
    public=True,
    positionals=("email",),
    examples=(
        "girginosvm auth login ada@example.org --password-file password.txt --url https://center.example.org:1997",
    ),
)
class Login(AgentRequest, frozen=True, kw_only=True):
    """Creates a session, by default of eight hours. Send its token in the `Authorization` header of all further
    requests. If the password is correct and the user has a second factor, the answer without `code` is 401
    `code-required`. A passkey works only in a browser."""

    email: Annotated[str, field("E-mail address, or the name in an LDAP directory.", max_length=254)]
    password: Annotated[str, field("Password.", max_length=256, secret="hash")]
    code: Annotated[str, field("Code from the authenticator app, or a recovery code.", max_length=100)] = ""
    provider: Annotated[str, field("LDAP provider to ask; default: chosen by the sign-in name.", max_length=63)] = ""
    assertion: Assertion = ""


@action("POST /v1/auth/refresh", permission="self.refresh", summary="Renew this session", response=responses.Session)
class Refresh(AgentRequest, frozen=True, kw_only=True):
    """Returns a new token; the old one becomes invalid. Possible in the last five minutes of a session, and until 24
    hours after sign-in."""


@action("POST /v1/auth/logout", permission="self.logout", summary="Sign out")
class Logout(AgentRequest, frozen=True, kw_only=True):
    """The session's token becomes invalid at once."""


@action(
    "POST /v1/auth/password", permission="self.password", summary="Change your password", response=responses.Session
)
class ChangePassword(AgentRequest, frozen=True, kw_only=True):
    """Ends all your sessions and creates a new one."""

    current: Annotated[str, field("Current password.", max_length=256)]
    new: Annotated[str, field("New password, at least 12 characters.", min_length=12, max_length=256)]


@action("GET /v1/auth/sessions", permission="self.read", summary="List your sessions", response=responses.OwnSessions)
class ListOwnSessions(AgentRequest, frozen=True, kw_only=True):
    """Shows the address, start and end of each active session."""


@action("DELETE /v1/auth/sessions/{session}", permission="self.logout", summary="End one of your sessions")
class EndOwnSession(AgentRequest, frozen=True, kw_only=True):
    """The session's token becomes invalid at once."""

    session: Annotated[str, field("ID of the session.", min_length=1, max_length=64)]


@action(
    "GET /v1/auth/whoami",
    cli="whoami",
    permission="self.read",
    summary="Show the current user and role",
    response=responses.Identity,
)
class WhoAmI(AgentRequest, frozen=True, kw_only=True):
    """Shows which user or API token the command line uses. Without a token, that is root."""
