"""The part of the recorded log about the passkeys of operators and tenants."""

from __future__ import annotations

from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.auth.user_changes import RemoveUser
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.passkey import commands
from girginosvm.features.access.passkey.fields import Challenge, CheckedSignature
from girginosvm.features.tenants.tenant import passkey_commands as tenants
from girginosvm.features.tenants.tenant.session_commands import OpenTenantSession
from girginosvm.features.tenants.tenant.user_commands import RecordTenant
from tests.support.log_recorder import LogRecorder
from tests.support.passkeys import checked_key

_HASH = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$cGFzc2tleXM"
_EMAIL = "passkeys@example.org"
_CODES = (digest("one"), digest("two"))


def record_passkeys(log: LogRecorder) -> None:
    """An operator and a tenant each add, use, rename and delete a passkey."""
    if log.engine.reader.level >= 4:
        _record_operator(log)
        _record_tenant(log)


def _signature(passkey: str, challenge: str) -> CheckedSignature:
    return CheckedSignature(passkey=passkey, challenge=Challenge(challenge, 2**53), sign_count=2)


def _record_operator(log: LogRecorder) -> None:
    user = log.run(CreateUser(email=_EMAIL, password=_HASH, must_change=False))["user"]
    own = {"user": user, "session": ""}
    passkey = log.run(
        commands.StorePasskey(**own, name="laptop", key=checked_key("a"), hashes=_CODES, is_verified=True)
    )["id"]
    use = commands.UsePasskey(user=user, signature=_signature(passkey, "b"))
    assert log.run(use)["accepted"]
    log.expect_refusal("passkey-refused", use)
    assert not log.run(commands.UsePasskey(user=user, signature=_signature(passkey, "c")))["accepted"]
    session = commands.OpenPasskeySession(user=user, passkey=passkey, token_hash=digest("key"), address="192.0.2.41")
    log.run(session)
    log.run(commands.StorePasskeyName(**own, passkey=passkey, name="old laptop"))
    log.run(commands.UsePasskeyCode(user=user, recovery_hash=_CODES[0]))
    log.run(commands.StorePasskeyCodes(**own, hashes=_CODES))
    log.run(commands.RemovePasskey(**own, passkey=passkey))
    log.expect_refusal("passkey-refused", session)
    log.run(RemoveUser(user=user))


def _record_tenant(log: LogRecorder) -> None:
    customer = log.run(CreateCustomer(name="passkeys", email=_EMAIL))["id"]
    user = log.run(RecordTenant(customer=customer, email=_EMAIL, role="owner"))["user"]
    own = {"customer": customer, "user": user}
    added = tenants.RecordTenantPasskey(
        **own, session="", name="phone", key=checked_key("d"), hashes=_CODES, is_verified=True
    )
    passkey = log.run(added)["id"]
    assert log.run(tenants.UseTenantPasskey(**own, signature=_signature(passkey, "e")))["accepted"]
    assert not log.run(tenants.UseTenantPasskey(**own, signature=_signature(passkey, "f")))["accepted"]
    session = OpenTenantSession(user=user, secret_hash=digest("key"), passkey=passkey)
    log.run(session)
    log.run(tenants.RenameTenantPasskey(**own, passkey=passkey, name="old phone"))
    log.run(tenants.RecordTenantCodes(**own, hashes=_CODES[:1]))
    log.run(tenants.RemoveTenantPasskey(**own, session="", passkey=passkey))
    log.expect_refusal("passkey-refused", session)
