"""A user gets another role or is deleted, and loses the access that went with the old state."""

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Unauthenticated
from girginosvm.features.access.auth.commands import CreateUser, DisableUser, EnableUser
from girginosvm.features.access.auth.queries import ShowUser
from girginosvm.features.access.auth.second_factor.commands import BeginSecondFactor
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.auth.tokens import is_active_token
from girginosvm.features.access.auth.user_changes import ChangeUser, RemoveUser
from girginosvm.features.access.identity_provider.commands import OpenExternalSession, StoreIdentityProvider
from girginosvm.features.access.identity_provider.records import GroupRole, ProviderSettings
from tests.support.feature_engine import Engine
from tests.support.log_recorder import LogRecorder
from tests.unit.features.access.auth.conftest import ADDRESS

JO = "jo@example.net"
CHANGES = [lambda **fields: ChangeUser(role="viewer", **fields), RemoveUser]


def id_of(engine: Engine, email: str) -> str:
    return str(engine.rows("SELECT id FROM user WHERE email = ?", email)[0]["id"])


def add_administrator(engine: Engine, email: str) -> str:
    return str(engine.run(CreateUser(email=email, password="-" * 20, role="admin"))["user"])


def add_external_administrator(engine: Engine) -> str:
    roles = (GroupRole("admins", Role.ADMIN),)
    settings = ProviderSettings(kind="ldap", server="ldaps://ldap.example.org", base_dn="dc=example", roles=roles)
    provider = engine.run(StoreIdentityProvider(name="corp", settings=settings, secret="sealed:1:eA=="))["provider"]
    person = {"subject": "1", "name": "eda", "login": "eda", "role": Role.ADMIN}
    engine.run(OpenExternalSession(provider=provider, revision=1, token_hash="e" * 64, address=ADDRESS, **person))
    return id_of(engine, "eda@corp")


async def test_only_another_role_ends_the_sessions(engine, sign_in):
    await sign_in.login(JO)
    for role, sessions in (("operator", 1), ("viewer", 0)):
        engine.run(ChangeUser(user=id_of(engine, JO), role=role))
        shown = ShowUser(user=id_of(engine, JO)).fetch(engine.reader)
        assert (shown.role, shown.sessions) == (role, sessions)


async def test_deleted_user_leaves_no_rows(engine, sign_in):
    await sign_in.login(JO)
    engine.run(BeginSecondFactor(user=id_of(engine, JO), secret="sealed:1:eA=="))
    engine.run(RemoveUser(user=id_of(engine, JO)))
    for table in ("user", "session", "second_factor", "sign_in_source"):
        assert engine.rows(f"SELECT * FROM {table}") == []


async def test_user_deleted_during_sign_in_gets_no_session(engine, sign_in):
    sign_in.change_during_password_check(RemoveUser(user=id_of(engine, JO)))
    with pytest.raises(Unauthenticated):
        await sign_in.login(JO)


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("keep", [False, True])
def test_tokens_of_former_administrator_are_revoked_unless_kept(engine, change, keep):
    add_administrator(engine, "ada@example.org")
    jo = Actor("session", add_administrator(engine, JO), JO, Role.ADMIN)
    engine.run(RecordToken(name="script", role="admin", token_hash="0" * 64), actor=jo.through_node())
    engine.run(change(user=jo.id, keep_tokens=keep))
    assert is_active_token(engine.reader, "0" * 64) == keep


@pytest.mark.parametrize("change", CHANGES)
def test_last_administrator_stays_despite_locked_and_external_ones(engine, change):
    last = add_administrator(engine, JO)
    engine.run(DisableUser(user=add_administrator(engine, "ada@example.org")))
    add_external_administrator(engine)
    LogRecorder(engine).expect_refusal("last-administrator", change(user=last))


def test_external_user_keeps_role_and_lock(engine):
    add_administrator(engine, JO)
    user, log = add_external_administrator(engine), LogRecorder(engine)
    log.expect_refusal("user-external", ChangeUser(user=user, role="viewer"))
    engine.run(DisableUser(user=user))
    log.expect_refusal("user-external", RemoveUser(user=user))
    engine.run(EnableUser(user=user))
    engine.run(RemoveUser(user=user))
    assert engine.rows("SELECT * FROM external_user") == []
