"""Grants in the log: who may give them, what ends them, and what an upgrade keeps."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.auth.second_factor.service import must_set_up
from girginosvm.features.access.auth.sessions import OpenSession
from girginosvm.features.access.auth.sign_in_settings import SetSignInSettings
from girginosvm.features.access.auth.token_commands import RecordToken, RevokeToken
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.auth.user_changes import RemoveUser
from girginosvm.features.access.customer.project_commands import CreateProject, RemoveProject
from girginosvm.features.access.grant import commands
from girginosvm.features.access.grant.commands import GrantAccess, RevokeAccess
from girginosvm.features.access.grant.records import grants_of, highest_role, project_roles
from girginosvm.features.access.identity_provider import commands as providers
from girginosvm.features.access.identity_provider.records import ProviderSettings
from girginosvm.features.access.passkey.commands import StorePasskey
from girginosvm.features.administration.batch.commands import StopVms
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.queries import COLUMNS, ListVms
from girginosvm.http.backend import Caller
from girginosvm.http.credentials import _as_viewer
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import Engine
from tests.support.log_recorder import HASH
from tests.support.passkeys import checked_key

ADA = "ada@example.org"


class Cluster(CustomerCluster):
    def __init__(self) -> None:
        super().__init__(level=4)
        user = self.run(CreateUser(email=ADA, password=HASH, role="none"))["user"]
        self.ada = Actor("session", user, ADA, Role.NONE, project_role=Role.ADMIN)

    def granting(self, project: str, role: Any, who: str = ADA) -> GrantAccess:
        return GrantAccess(who=who, project=self.id("project", project), role=role)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster()
    with contextlib.closing(cluster.engine):
        yield cluster


def test_command_is_refused_if_the_right_has_ended_before_it_is_applied(cluster: Cluster) -> None:
    moved, kept = cluster.add_vm("moved"), cluster.add_vm("kept")
    cluster.run(cluster.granting("acme", "operator"))
    cluster.run(ChangeVm(vm=moved, notes="mine"), actor=cluster.ada)
    cluster.run(ChangeVm(vm=moved, project="beta"))
    cluster.expect_refusal("permission-missing", StopVms(vms=(kept, moved)), actor=cluster.ada)
    cluster.run(RevokeAccess(who=ADA, project=cluster.id("project", "acme")))
    cluster.expect_refusal("permission-missing", StopVm(vm=kept), actor=cluster.ada)
    assert [cluster.row(vm)["power"] for vm in (moved, kept)] == ["on", "on"]


def test_only_administrators_of_a_project_grant_roles_in_it(cluster: Cluster) -> None:
    token = cluster.run(RecordToken(name="ci", role="none", token_hash="a" * 64))["token"]
    cluster.run(cluster.granting("acme", "admin"))
    cluster.run(cluster.granting("beta", "operator"))
    cluster.run(cluster.granting("acme", "admin", "ci"), actor=cluster.ada)
    for command in (cluster.granting("beta", "viewer", "ci"), cluster.granting("beta", "admin")):
        cluster.expect_refusal("permission-missing", command, actor=cluster.ada)
    assert [grant.project for grant in grants_of(cluster.engine.reader, token)] == ["acme"]


def test_grants_end_with_their_project_or_holder(cluster: Cluster) -> None:
    project = cluster.run(CreateProject(name="short"))["id"]
    token = cluster.run(RecordToken(name="ci", role="none", token_hash="a" * 64))["token"]
    provider = cluster.run(providers.StoreIdentityProvider(name="sso", settings=ProviderSettings(kind="oidc")))
    for name, who, removal in (
        ("short", ADA, RemoveProject(project=project)),
        ("acme", "token:ci", RevokeToken(token=token)),
        ("acme", "group:sso//teams/web", providers.RemoveIdentityProvider(**provider)),
        ("acme", " ADA@example.org ", RemoveUser(user=cluster.ada.id)),
    ):
        cluster.run(cluster.granting(name, "viewer", who))
        cluster.run(removal)
        assert cluster.engine.rows("SELECT * FROM access_grant") == []


def test_user_who_has_left_a_group_loses_its_grant_at_the_next_sign_in(cluster: Cluster) -> None:
    provider = cluster.run(providers.StoreIdentityProvider(name="sso", settings=ProviderSettings(kind="oidc")))
    for name in ("acme", "beta"):
        cluster.run(cluster.granting(name, "viewer", f"group:sso/{name}"))
    for groups in (("acme", "beta"), ("beta",)):
        fields = provider | {"revision": 1, "subject": "7", "name": "max", "role": Role.NONE, "address": "192.0.2.1"}
        cluster.run(providers.OpenExternalSession(**fields, token_hash=digest(str(groups)), groups=groups))
        user = cluster.engine.rows("SELECT user FROM external_user")[0]["user"]
        assert tuple(grant.project for grant in grants_of(cluster.engine.reader, user)) == groups


def test_wrong_holders_and_too_many_grants_are_refused(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster.run(RecordToken(name="whmcs", role="billing", token_hash="a" * 64))
    codes = {"bob@example.org": "user-missing", "bob": "token-missing", "group:web": "body-invalid"}
    for who, code in (codes | {"group:sso/web": "provider-missing", "whmcs": "grant-refused"}).items():
        cluster.expect_refusal(code, cluster.granting("acme", "viewer", who))
    monkeypatch.setattr(commands, "MAX_GRANTS", 1)
    cluster.run(cluster.granting("acme", "viewer"))
    cluster.expect_refusal("grant-refused", cluster.granting("beta", "viewer"))
    assert cluster.run(cluster.granting("acme", "admin"))["role"] == "admin"


def test_role_in_a_project_requires_the_second_factor_of_that_role(cluster: Cluster) -> None:
    cluster.run(SetSignInSettings(require_totp=("operator",)))
    for role in ("viewer", "operator"):
        cluster.run(cluster.granting("acme", role))
        assert must_set_up(cluster.engine.reader, cluster.ada.id) == (role == "operator")


def test_only_the_grant_that_requires_a_second_factor_waits_from_level_5_on(cluster: Cluster) -> None:
    cluster.run(SetSignInSettings(require_totp=("admin",)))
    cluster.run(cluster.granting("acme", "operator"))
    cluster.run(cluster.granting("beta", "admin"))
    engine, ada = cluster.engine, cluster.ada
    assert (must_set_up(engine.reader, ada.id), bool(highest_role(engine.reader, ada.id))) == (True, False)
    engine.raise_level(5)
    assert (must_set_up(engine.reader, ada.id), highest_role(engine.reader, ada.id)) == (False, Role.OPERATOR)
    assert project_roles(engine.reader, ada) == {"acme": Role.OPERATOR}
    engine.run(StorePasskey(user=ada.id, session="", name="key", key=checked_key("a"), hashes=(digest("code"),)))
    assert project_roles(engine.reader, ada) == {"acme": Role.OPERATOR, "beta": Role.ADMIN}


def test_node_that_is_cut_off_makes_no_viewer_of_the_cluster(cluster: Cluster) -> None:
    assert _as_viewer(Caller(actor=cluster.ada, is_isolated=True), "vm.read").actor == cluster.ada


@pytest.mark.parametrize("projects", [("acme",), ("acme", "o'neil {x} ?1"), ()])
def test_pages_have_the_vms_of_the_projects_in_every_order(cluster: Cluster, projects: tuple[str, ...]) -> None:
    for number, project in enumerate(("beta", "acme", "o'neil {x} ?1") * 3 + ("default",) * 30):
        cluster.add_vm(f"vm{number // 3 if number < 9 else number}", project, start=False)
    for project in projects:
        cluster.run(cluster.granting(project, "viewer"))
    reader = cluster.engine.reader
    limit_reader(reader, cluster.ada, "vm.read")
    for sort in ("", "-project", "-name", *COLUMNS):
        pages = [ListVms(sort=sort, limit=2).fetch(reader)]
        while pages[-1].next:
            pages.append(ListVms(sort=sort, limit=2, cursor=pages[-1].next).fetch(reader))
        expected = [vm for vm in ListVms(sort=sort).fetch(cluster.engine.reader).items if vm.project in projects]
        assert [vm for page in pages for vm in page.items] == expected


def test_upgrade_keeps_users_tokens_and_sessions_and_only_then_allows_the_role_none() -> None:
    with contextlib.closing(Engine(level=3)) as engine:
        user = engine.run(CreateUser(email=ADA, password=HASH, role="viewer"))["user"]
        engine.run(OpenSession(user=user, token_hash="b" * 64, address="192.0.2.1", checked=digest(HASH)))
        engine.run(RecordToken(name="whmcs", role="billing", token_hash="a" * 64, days=9))
        without_role = CreateUser(email="bob@example.org", password=HASH, role="none")
        with pytest.raises(Problem) as refusal:
            engine.run(without_role)
        assert refusal.value.code == "level-low"
        before = {
            table: engine.rows(f"SELECT * FROM {table}") for table in ("user", "token", "session", "sign_in_source")
        }
        engine.raise_level(4)
        assert all(before.values())
        assert {table: engine.rows(f"SELECT * FROM {table}") for table in before} == before
        engine.run(without_role)


def test_administrator_of_a_project_lets_no_new_group_sign_in(cluster: Cluster) -> None:
    cluster.run(providers.StoreIdentityProvider(name="sso", settings=ProviderSettings(kind="oidc")))
    cluster.run(cluster.granting("acme", "admin"))
    cluster.expect_refusal("permission-missing", cluster.granting("acme", "viewer", "group:sso/all"), actor=cluster.ada)
    cluster.run(cluster.granting("acme", "viewer", "group:sso/all"))
    assert cluster.run(cluster.granting("acme", "operator", "group:sso/all"), actor=cluster.ada)["role"] == "operator"
