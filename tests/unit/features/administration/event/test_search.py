"""`search~word` finds events and operations by everything that their rows show."""

import pytest

from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.operation.queries import ListOperations
from tests.support.node_records import create_cluster, create_vm


@pytest.mark.parametrize(
    ("query", "fields"),
    [
        (ListEvents, ("text", "kind", "actor", "node")),
        (ListOperations, ("kind", "subject_name", "actor", "node", "step")),
    ],
)
def test_row_is_found_by_each_of_its_fields(engine, query, fields):
    create_cluster(engine)
    vm = create_vm(engine, "app-4")["vm"]
    create_vm(engine, "mail")
    (row,) = query(filter=f"subject_id={vm},kind~creat").fetch(engine.reader).items
    for field in fields:
        assert row in query(filter=f"search~{getattr(row, field).split()[0].upper()}").fetch(engine.reader).items
    assert {found.subject_id for found in query(filter="search~app-4,search~creat").fetch(engine.reader).items} == {vm}
