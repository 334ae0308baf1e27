"""The part of the recorded log in which the users of a customer come, sign in and go."""

from __future__ import annotations

from girginosvm.features.access.auth.sign_in_attempts import MAX_ATTEMPTS
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.tenants.tenant import second_factor_commands as factors
from girginosvm.features.tenants.tenant import session_commands as sessions
from girginosvm.features.tenants.tenant.session_use import RecordTenantSessionUse
from girginosvm.features.tenants.tenant.user_commands import (
    RecordSignInLink,
    RecordTenant,
    RecordTenantChange,
    RemoveTenant,
)
from tests.support.log_recorder import LogRecorder


def record_tenants(log: LogRecorder) -> None:
    """An invited user chooses a password, sets up a second factor and a token, and is removed."""
    customer = log.run(CreateCustomer(name="tenants", email="ops@tenants.example"))["id"]
    log.run(RecordSignInLink(customer=customer, secret_hash=digest("link")))
    invited = RecordTenant(customer=customer, email="Ada@tenants.example", role="member", invitation_hash=digest("in"))
    user = log.run(invited)["user"]
    log.expect_refusal("tenant-exists", invited)
    accept = sessions.OpenTenantSession(user=user, secret_hash=digest("1"), link_hash=digest("in"), password_hash="a")
    log.run(accept)
    log.expect_refusal("link-invalid", accept)
    own = {"customer": customer, "user": user}
    log.run(sessions.ReplaceTenantPassword(**own, password_hash="b", secret_hash=digest("2")))
    (session,) = (row["id"] for row in log.engine.rows("SELECT id FROM tenant_session WHERE user = ?", user))
    log.run(factors.RecordTenantSecret(**own, secret="sealed"))
    log.run(
        factors.ConfirmTenantSecret(
            **own, session=session, checked=digest("sealed"), step=7, recovery_hashes=(digest("r1"), digest("r2"))
        )
    )
    for _ in range(MAX_ATTEMPTS):
        log.run(factors.CountTenantCode(**own))
    proof = {"user": user, "secret_hash": digest("3"), "checked": digest("b")}
    log.expect_refusal("code-wrong", sessions.OpenTenantSession(**proof, code=factors.CheckedCode(step=7)))
    log.run(sessions.OpenTenantSession(**proof, code=factors.CheckedCode(step=8)))
    log.run(RecordTenantSessionUse(**own, session=session))
    confirmation = RecordTenantSessionUse(**own, session=session, is_confirmed=True, code=factors.CheckedCode(step=9))
    log.run(confirmation)
    log.expect_refusal("code-wrong", confirmation)
    log.run(factors.RemoveTenantSecret(**own, code=factors.CheckedCode(recovery_hash=digest("r1"))))
    token = log.run(sessions.RecordTenantToken(**own, name="ci", role="reader", secret_hash=digest("t"), days=30))
    log.run(sessions.RemoveTenantToken(**own, token=token["token"]))
    log.run(sessions.CloseTenantSession(**own, session=session))
    log.run(RecordTenantChange(**own, role="reader", invitation_hash=digest("again")))
    log.run(RecordTenantChange(**own, locked=True))
    log.expect_refusal("tenant-locked", sessions.OpenTenantSession(**proof))
    log.run(RecordTenantChange(**own, locked=False))
    log.run(RemoveTenant(**own))
