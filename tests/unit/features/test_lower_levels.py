"""Queries and reconcilers are written for the newest feature level, and have to run at every lower one.

A later table reads as empty by itself. These tests find what is left: SQL that names a later column, code that expects
a row which a later schema change inserts, and reports that the cluster does not accept yet.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.action import Query
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.id_prefix import find_by_id_prefix
from girginosvm.features.access.quota.queries import ShowQuota
from girginosvm.features.administration.batch.restores import PreviewRestores
from girginosvm.features.registry import REGISTRY
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm


@pytest.fixture(params=range(1, REGISTRY.level), ids="level {}".format)
def older(request: pytest.FixtureRequest) -> Iterator[Engine]:
    """A cluster of two nodes with a VM on the first."""
    with contextlib.closing(Engine(level=request.param)) as engine:
        create_cluster(engine, "n2")
        create_vm(engine, "web", node=NODE)
        yield engine


def example(kind: type[Query], engine: Engine) -> Query:
    """Return the query for the objects of the cluster, or for a name that does not exist."""
    values = {
        table: engine.reader.value(f"SELECT id FROM {table}") for table in ("vm", "network", "image", "operation")
    }
    values |= {"node": NODE, "remote": "192.0.2.1", "port": 22, "cidr": "192.0.2.0/24"}
    needed = "customer" if kind is ShowQuota else "port"  # they are optional only because there is another choice
    fields = [field.name for field in msgspec.structs.fields(kind) if field.required or field.name == needed]
    return kind(**{name: values.get(name, "unknown") for name in fields})


def test_every_query_answers(older: Engine) -> None:
    for kind in REGISTRY.queries.values():
        query = example(kind, older)
        has_argument = any(field.required for field in msgspec.structs.fields(kind))
        needs_objects = has_argument or kind in (ShowQuota, PreviewRestores)
        with contextlib.suppress(NotFound, Conflict) if needs_objects else contextlib.nullcontext():
            assert msgspec.json.encode(query.fetch(older.reader), enc_hook=list)  # pages of streamed ones


def test_every_kind_of_object_can_be_looked_up(older: Engine) -> None:
    for resolve in REGISTRY.resolvers.values():
        with contextlib.suppress(NotFound):
            assert resolve(older.reader, "unknown") is None
    for resource, sql in REGISTRY.object_names.items():
        assert find_by_id_prefix(older.reader, resource, sql, "ffffffff-ffff", deletes=False) is None


async def test_reconcilers_of_all_features_start_a_vm_without_an_error(older: Engine, tmp_path: Path) -> None:
    node = ReconcilerHarness(older, tmp_path)
    image = node.context.settings.path("images", f"{older.reader.value('SELECT id FROM image')}.qcow2")
    image.parent.mkdir(parents=True)
    image.touch()
    controllers = ControllerManager(node.context.log)
    node.context.trigger = controllers.trigger
    node.on_report = lambda: controllers.notify(())
    async with asyncio.TaskGroup() as group:
        controllers.start(group, (each for feature in REGISTRY.features for each in feature.reconcilers(node.context)))
        await node.wait_for(lambda: node.row("SELECT 1 FROM vm_found WHERE state = 'running'"), "the VM runs")
        controllers.stop()
    assert controllers.current_errors() == []
