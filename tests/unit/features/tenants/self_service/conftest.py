"""Two customers with every kind of object, and the routes of their tenants."""

import argon2
import pytest

from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.tenant import password_hashes
from tests.support.self_service import serve_hosting


@pytest.fixture
async def hosting(tmp_path, monkeypatch):
    monkeypatch.setattr(password_hashes, "hasher", lambda: argon2.PasswordHasher(1, 8, 1))
    async with serve_hosting(tmp_path) as served:
        yield served


@pytest.fixture
async def new_hosting(tmp_path):
    """The same in a new cluster. It has the highest feature level, below which a command keeps its released outcome."""
    async with serve_hosting(tmp_path, REGISTRY.level) as served:
        yield served
