"""Finding a VM by name, and searching lists."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.vm.vm.queries import ListVms, find_id
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm


def names(engine: Engine, text: str) -> list[str]:
    return [vm.name for vm in ListVms(filter=text).fetch(engine.reader).items]


def test_name_of_two_projects_needs_the_project(engine: Engine) -> None:
    engine.furnish()
    first, second = (create_vm(engine, "db", project=project)["vm"] for project in ("default", "shop"))
    with pytest.raises(Conflict, match="default/db, shop/db"):
        find_id(engine.reader, "db")
    assert [find_id(engine.reader, text) for text in ("default/db", "shop/db", second)] == [first, second, second]
    assert find_id(engine.reader, "other/db") is None
    create_vm(engine, "web", project="shop")
    assert find_id(engine.reader, "web") == find_id(engine.reader, "shop/web") is not None


def test_vms_are_found_by_tag_and_external_id(engine: Engine) -> None:
    engine.furnish()
    create_vm(engine, "web", tags=("prod", "eu-1"), external_id="whmcs-7")
    create_vm(engine, "test", tags=("preprod",))
    assert names(engine, "tags=prod") == ["web"]
    assert names(engine, "tags~prod") == ["web", "test"]
    assert names(engine, "tags!=prod") == ["test"]
    assert names(engine, "tags=eu-1,external_id=whmcs-7") == ["web"]
    assert names(engine, "external_id=") == ["test"]
    response = ListVms(filter="name=web").fetch(engine.reader).items[0]
    assert (response.tags, response.external_id) == (["prod", "eu-1"], "whmcs-7")
