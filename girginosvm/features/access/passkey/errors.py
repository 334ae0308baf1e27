"""The errors about passkeys that the log and the agent share. Tenants see them as they are."""

from __future__ import annotations

from girginosvm.core.errors import Forbidden, Unauthenticated, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.passkey.records import Passkey


def not_accepted() -> Forbidden:
    """Return the same error for an unknown passkey, a wrong signature and a locked operator."""
    return Forbidden(
        "passkey-refused",
        phrase("this passkey is not accepted: it may have been deleted, or belong to another account"),
        hint=phrase("use another passkey, or your password and a code"),
    )


def expired() -> Forbidden:
    """Return the error for a challenge that is too old, was answered before, or was made for something else."""
    return Forbidden("passkey-refused", phrase("the request for a passkey has expired or was used already; try again"))


def needs_password() -> Forbidden:
    """Return the error for a passkey whose device has not verified its user."""
    detail = phrase("this passkey has not asked for a PIN or a fingerprint, so it works only with your password")
    return Forbidden("passkey-refused", detail)


def needs_password_once() -> Forbidden:
    """Return the error for a passkey that is older than a reset of the password, or a restore of the center."""
    detail = phrase("after a password reset or a restore, sign in once with your password and then this passkey")
    return Forbidden("passkey-refused", detail)


def verification_not_trusted() -> Forbidden:
    """Return the error for a passkey whose PIN may have been set by a person other than its owner."""
    detail = phrase(
        "this passkey does not work alone yet: use it once after entering your password, or after opening "
        "a sign-in link if you have no password"
    )
    return Forbidden("passkey-refused", detail)


def counter_failed() -> Forbidden:
    """Return the error for a signature whose counter has not grown."""
    return Forbidden(
        "passkey-refused",
        phrase("the signature counter of this passkey has not increased, so the passkey may have been copied"),
        hint=phrase("sign in another way, and delete this passkey"),
    )


def needs_second_factor() -> Forbidden:
    """Return the error for a user with a second factor who confirms a change without it."""
    detail = phrase("confirm this change with a passkey, or with a code")
    return Forbidden("code-wrong", detail, errors=(field_error("/code", detail),))


def wrong_recovery_code() -> Forbidden:
    """Return the error for the code of a user who has passkeys and no authenticator app."""
    return Forbidden("code-wrong", phrase("this is not one of your recovery codes, or it was used already"))


def passkey_or_code_required(passkeys: list[Passkey], *, has_app: bool) -> Unauthenticated:
    """Return the error for a correct password or link. It lists the passkeys, for which a browser then asks."""
    if has_app:
        detail = phrase("this user has a second factor: use a passkey in a browser, or send a code")
    else:
        detail = phrase("this user has a second factor: use a passkey in a browser, or send a recovery code")
    listed = tuple(field_error(f"/assertion/{each.host}", each.credential_id) for each in passkeys)
    return Unauthenticated("code-required", detail, errors=listed)
