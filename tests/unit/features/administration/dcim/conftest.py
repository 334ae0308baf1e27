"""A cluster of four nodes, and short ways to put them into racks."""

import pytest

from tests.support.rack_records import Racks
from tests.support.replica_records import create_members


@pytest.fixture
def racks(engine) -> Racks:
    create_members(engine)
    return Racks(engine)
