"""Who sees the events about grants and backups, and what a stream has to know about an entry."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import apsw
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.daemon.api.authentication import _found
from girginosvm.daemon.api.project_rights.live_events import audience_of_entry
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.auth.tokens import TokenOwner, find_token_owner
from girginosvm.features.access.grant.commands import GrantAccess, RevokeAccess
from girginosvm.features.access.grant.decision import may_use
from girginosvm.features.administration.event.queries import ListEvents, events_of_entry
from girginosvm.features.tenants.self_service.routes.history import ListOwnEvents
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.http.events import ACCESS_TABLES
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from tests.support.long_history import HistoryCluster


@pytest.fixture
def cluster() -> Iterator[HistoryCluster]:
    cluster = HistoryCluster(vms=1)
    with contextlib.closing(cluster.engine):
        yield cluster


def add_other_team(cluster: HistoryCluster) -> Actor:
    """It administers beta, and operates acme."""
    token = cluster.run(RecordToken(name="other", role="none", token_hash="b" * 64))["token"]
    for project, role in (("acme", "operator"), ("beta", "admin")):
        cluster.run(GrantAccess(who="other", project=cluster.id("project", project), role=role))
    return Actor("token", token, "other", Role.NONE, project_role=Role.ADMIN)


def log_deleted_backup(cluster: HistoryCluster, index: int, vm: str, actor: str) -> None:
    with contextlib.closing(sqlite.open_writer(cluster.engine.path)) as db:
        db.execute(
            "INSERT INTO event VALUES (?1, 0, 'e' || ?1, 1, 'vm.backup-deleted', 'vm-backup', 'b', '', ?3, '', '', '', "
            "'', json_object('vm', ?2), x'')",
            (index, vm, actor),
        )


def test_only_administrators_of_a_project_see_its_grants(cluster: HistoryCluster) -> None:
    other = add_other_team(cluster)
    cluster.run(GrantAccess(who="team", project=cluster.id("project", "beta"), role="viewer"))
    cluster.run(RevokeAccess(who="team", project=cluster.id("project", "beta")))

    def seen(actor: Actor) -> list[tuple[str, str]]:
        events = ListEvents(filter="noun=token").fetch(cluster.reader_of(actor)).items
        return [(event.kind, event.text_said.values["project"]) for event in events]

    assert seen(cluster.team) == [("access.granted", "acme")] * 2
    assert seen(other) == [*[("access.granted", "beta")] * 2, ("access.revoked", "beta")]
    assert seen(Actor("token", other.id, "other", Role.NONE, project_role=Role.VIEWER)) == []


def test_deleted_backup_is_in_the_history_of_its_vm(cluster: HistoryCluster) -> None:
    own, foreign = cluster.vms
    for index, vm, actor in ((900, own, cluster.tenant.actor.id), (901, own, "local"), (902, foreign, "local")):
        log_deleted_backup(cluster, index, vm, actor)
    assert [each.id for each in cluster.fetch("team", ListEvents(filter="noun=vm-backup")).items] == ["e900", "e901"]
    of_tenant = cluster.fetch("tenant", ListOwnEvents()).items
    assert [(each.id, each.vm) for each in of_tenant if each.kind == "vm.backup-deleted"] == [("e900", own)]


def test_audience_of_an_entry_has_all_who_see_its_events(cluster: HistoryCluster) -> None:
    other = add_other_team(cluster)
    cluster.run(DestroyVm(vm=cluster.vms[0], force=True))
    cluster.report(cluster.vms[0], "gone")
    log_deleted_backup(cluster, 900, cluster.vms[0], "local")
    reader, spared = cluster.engine.reader, 0
    for index in reader.column("SELECT DISTINCT log_index FROM event"):
        seeing = {actor.id for actor in (cluster.team, other) if events_of_entry(cluster.reader_of(actor), index)}
        assert seeing <= audience_of_entry(reader, index)
        spared += audience_of_entry(reader, index) == {other.id}
    assert (spared > 0, audience_of_entry(reader, 900)) == (True, {cluster.team.id, other.id})


def test_streams_are_checked_after_a_change_of_each_table_that_decides_about_access(cluster: HistoryCluster) -> None:
    tables = set()

    def record(operation: int, table: str | None, *_: object) -> int:
        if operation == apsw.SQLITE_READ:
            tables.add(table)
        return apsw.SQLITE_OK

    with contextlib.closing(sqlite.open_reader(cluster.engine.path)) as db:
        db.authorizer = record
        reader = Reader(db)
        owner = find_token_owner(reader, "a" * 64, 0)
        _found(
            reader, TokenOwner(**{name: getattr(owner, name) for name in owner.__struct_fields__} | {"kind": "session"})
        )
        assert may_use(reader, cluster.team, "event.read", "")
    assert tables - {"machine_state"} <= ACCESS_TABLES
    assert "user_group" in tables
