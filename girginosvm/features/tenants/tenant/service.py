"""The steps that several commands about tenants share."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, Forbidden, NotFound, ResourceExhausted
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.tenants import customer_of
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.features.tenants.tenant.credentials import read_only_error
from girginosvm.features.tenants.tenant.records import LinkKind, TenantUser, find_user, get_user, has_second_factor
from girginosvm.state.tx import Tx

MAX_USERS: Final = 50
LINK_DURATION_MS: Final = {"sign-in": 60_000, "invitation": 7 * 24 * 3600 * 1000}


def check_sender(tx: Tx, customer: str, *, is_about_sign_in: bool = False) -> None:
    """Refuse the command of a tenant whose customer is another one, or is suspended. Operators pass."""
    own = customer_of(tx.actor)
    if own and own != customer:
        raise NotFound("customer-missing", phrase("there is no customer {name}", name=customer))
    if get_customer(tx, customer).is_suspended and own and not is_about_sign_in:
        raise read_only_error()


def check_unlocked(user: TenantUser) -> None:
    """Raise Forbidden ``tenant-locked`` if an operator has locked the user."""
    if user.is_locked:
        raise Forbidden("tenant-locked", phrase("the provider has locked the user {email}", email=user.email))


def log_event(tx: Tx, kind: str, user: TenantUser, **values: str | int) -> None:
    """Log an event about a user. Its subject is the customer, which outlives the user."""
    text = event_text(kind, email=user.email, customer=get_customer(tx, user.customer).name, **values)
    tx.event(kind, "customer", user.customer, text)


def add_user(tx: Tx, customer: str, email: str, role: str, password_hash: str = "") -> TenantUser:
    """Add a user to a customer. The users of other customers make no difference."""
    email = lowercase_email(email)
    if find_user(tx, customer, email):
        raise Conflict("tenant-exists", phrase("there is already a user {email}", email=email))
    if tx.value("SELECT count(*) FROM tenant_user WHERE customer = ?", (customer,)) >= MAX_USERS:
        detail = phrase("a customer can have at most {count} users; remove one first", count=MAX_USERS)
        raise ResourceExhausted("tenant-limit", detail)
    tx.insert(
        "tenant_user",
        id=tx.new_id(),
        created_index=tx.index,
        customer=customer,
        email=email,
        role=role,
        password_hash=password_hash,
        created_at_ms=tx.log_time_ms,
    )
    user = get_user(tx, customer, email)
    log_event(tx, "tenant.added", user, role=role)
    return user


def add_link(tx: Tx, user: TenantUser, kind: LinkKind, secret_hash: str, opens_vm: str = "") -> None:
    """Record a link, and delete the expired ones. An invitation replaces the user's earlier one."""
    check_unlocked(user)
    tx.execute("DELETE FROM tenant_link WHERE expires_at_ms <= ?", (tx.log_time_ms,))
    if kind == "invitation":
        tx.execute("DELETE FROM tenant_link WHERE user = ? AND kind = ?", (user.id, kind))
    tx.insert(
        "tenant_link",
        secret_hash=secret_hash,
        user=user.id,
        kind=kind,
        opens_vm=opens_vm,
        # A tenant sees the links that it creates, so these must end with its own access.
        created_by=tx.actor.id.rpartition(":")[2] if customer_of(tx.actor) else "",
        expires_at_ms=tx.log_time_ms + LINK_DURATION_MS[kind],
    )


def copy_invitation(tx: Tx, user: str, expires_at_ms: int, secret_hash: str) -> bool:
    """Add a second link for the user's invitation with this end. Returns False if that has ended or was replaced."""
    sql = (
        "INSERT INTO tenant_link SELECT ?1, user, kind, opens_vm, created_by, expires_at_ms FROM tenant_link "
        "WHERE user = ?2 AND kind = 'invitation' AND expires_at_ms = ?3 AND ?3 > ?4 ORDER BY secret_hash LIMIT 1"
    )
    return tx.execute(sql, (secret_hash, user, expires_at_ms, tx.log_time_ms)) > 0


def add_reset_link(tx: Tx, user: TenantUser, secret_hash: str, duration_ms: int) -> None:
    """Record a link for a forgotten password. It works like an invitation, but a stranger's request replaces none."""
    check_unlocked(user)
    tx.execute("DELETE FROM tenant_link WHERE expires_at_ms <= ?", (tx.log_time_ms,))
    link = {"secret_hash": secret_hash, "user": user.id, "kind": "invitation", "opens_vm": "", "created_by": ""}
    tx.insert("tenant_link", **link, expires_at_ms=tx.log_time_ms + duration_ms)


def delete_links(tx: Tx, secret_hashes: list[str]) -> None:
    """Delete links that have not reached their user."""
    for secret_hash in secret_hashes:
        tx.execute("DELETE FROM tenant_link WHERE secret_hash = ?", (secret_hash,))


def set_password(tx: Tx, user: TenantUser, password_hash: str) -> None:
    """Replace a user's password, and end all that was obtained with the old one."""
    tx.execute("UPDATE tenant_user SET password_hash = ? WHERE id = ?", (password_hash, user.id))
    end_access(tx, user.id)
    log_event(tx, "tenant.password-set", user)


def reset_password(tx: Tx, user: TenantUser, password_hash: str) -> None:
    """Set a password for someone who has not given the old one. The user's passkeys then need the new one once."""
    set_password(tx, user, password_hash)
    passkeys.restrict_after_reset(tx, user.id)


def end_access(tx: Tx, user: str, *, keeps_invitation: bool = False) -> None:
    """End the sessions, API tokens and links of a user, and the invitations that the user has made for others."""
    tx.execute("DELETE FROM tenant_session WHERE user = ?", (user,))
    tx.execute("DELETE FROM tenant_token WHERE user = ?", (user,))
    tx.execute("DELETE FROM tenant_link WHERE created_by = ?", (user,))
    tx.execute("DELETE FROM tenant_link WHERE user = ? AND NOT (? AND kind = 'invitation')", (user, keeps_invitation))


def end_other_sessions(tx: Tx, user: str, session: str) -> None:
    """End all sessions of a user but this one."""
    tx.execute("DELETE FROM tenant_session WHERE user = ? AND id <> ?", (user, session))


def replace_recovery_codes(tx: Tx, user: str, hashes: tuple[str, ...]) -> None:
    """Give a user the recovery codes with these hashes, in place of the old ones."""
    tx.execute("DELETE FROM tenant_recovery_code WHERE user = ?", (user,))
    for code_hash in hashes:
        tx.insert("tenant_recovery_code", user=user, code_hash=code_hash)


def delete_needless_codes(tx: Tx, user: str) -> None:
    """Delete the recovery codes of a user who has no second factor left."""
    if not has_second_factor(tx, user):
        replace_recovery_codes(tx, user, ())


def delete_app(tx: Tx, user: str) -> None:
    """Delete the secret of a user's app. The recovery codes stay if the user has a passkey."""
    tx.execute("DELETE FROM tenant_second_factor WHERE user = ?", (user,))
    delete_needless_codes(tx, user)


def delete_second_factor(tx: Tx, user: str) -> None:
    """Delete the passkeys, the secret of the app and the recovery codes of a user."""
    passkeys.delete_all(tx, user)
    delete_app(tx, user)


def delete_user(tx: Tx, user: str) -> None:
    """Delete a user with all that belongs to it."""
    end_access(tx, user)
    delete_second_factor(tx, user)
    tx.execute("DELETE FROM tenant_user WHERE id = ?", (user,))


def delete_users_of(tx: Tx, customer: str) -> None:
    """Delete all users of a customer."""
    for user in tx.column("SELECT id FROM tenant_user WHERE customer = ? ORDER BY id", (customer,)):
        delete_user(tx, user)
