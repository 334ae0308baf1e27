"""A cluster whose node n1 has a newer processor than n2."""

from __future__ import annotations

import pytest

from tests.support.feature_engine import Engine
from tests.support.node_records import create_cluster
from tests.support.processor_records import NEW, OLD, report_processors


@pytest.fixture
def mixed(engine: Engine) -> Engine:
    create_cluster(engine, "n2")
    report_processors(engine, n1=NEW, n2=OLD)
    return engine
