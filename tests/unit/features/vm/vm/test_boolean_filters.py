"""A filter takes the words for true and false that tables and JSON show."""

import pytest

from girginosvm.features.vm.vm.queries import ListVms
from tests.support.node_records import create_vm


@pytest.mark.parametrize(("value", "count"), [("true", 1), ("True", 1), ("yes", 1), ("1", 1), ("NO", 0), ("false", 0)])
def test_boolean_is_found_in_each_spelling(engine, value, count):
    engine.furnish()
    create_vm(engine, "web")
    assert len(ListVms(filter=f"ours={value}").fetch(engine.reader).items) == count
    assert len(ListVms(filter=f"ours!={value}").fetch(engine.reader).items) == 1 - count
