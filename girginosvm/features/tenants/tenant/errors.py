"""Keeps the details of errors from tenants, since those of most commands name nodes, pools or other customers."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.texts.phrases import phrase

# Errors that say only what the tenant has sent, or what concerns the tenant's own account.
SAFE_CODES: Final = frozenset(
    {
        # The form of a request
        "body-invalid",
        "body-not-json",
        "body-slow",
        "body-too-deep",
        "body-too-large",
        "content-type-wrong",
        "cross-origin",
        "header-invalid",
        "idempotency-mismatch",
        "key-meaningless",
        "list-invalid",
        "method-not-allowed",
        "query-invalid",
        "request-in-flight",
        "request-invalid",
        "route-missing",
        # Access
        "code-required",
        "code-wrong",
        "customer-required",
        "identity-unconfirmed",
        "link-invalid",
        "locked-out",
        "not-a-session",
        "portal-busy",
        "portal-read-only",
        "second-factor-required",
        "sign-in-busy",
        "sign-in-failed",
        "sign-in-needed",
        "tenant-locked",
        "tenant-role-low",
        "token-invalid",
        "too-many",
        # Users and tokens
        "invitation-own",
        "last-owner",
        "passkey-address",
        "passkey-exists",
        "passkey-limit",
        "passkey-missing",
        "passkey-refused",
        "password-same",
        "password-weak",
        "password-wrong",
        "second-factor-exists",
        "second-factor-missing",
        "secret-shown-once",
        "session-missing",
        "tenant-exists",
        "tenant-limit",
        "tenant-missing",
        "token-exists",
        "token-missing",
        "user-missing",
    }
)


def hide_details(problem: Problem) -> Problem:
    """Return a safe error as it is. Of any other one, only the status and the time for a retry remain.

    This is the filter for errors unless a feature has a better one.
    """
    if problem.code in SAFE_CODES:
        return problem
    if isinstance(problem, OutcomeUnknown):
        detail = phrase("it is not known whether the change was made; check that before you repeat it")
    elif isinstance(problem, NoQuorum | Unavailable):
        detail = phrase("the service is not available at the moment; try again later")
    else:
        detail = phrase("the request could not be carried out; ask your provider for the reason")
    return type(problem)("request-failed", detail, retry_after_s=problem.retry_after_s)
