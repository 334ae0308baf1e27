"""Two customers with every kind of object, in a new cluster."""

import pytest

from girginosvm.features.registry import REGISTRY
from tests.support.self_service import serve_hosting


@pytest.fixture
async def hosting(tmp_path):
    async with serve_hosting(tmp_path, REGISTRY.level) as served:
        yield served
