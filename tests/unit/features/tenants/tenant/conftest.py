"""Two customers, and the routes of their tenants."""

import argon2
import pytest

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.portal.commands import EnablePortal
from girginosvm.features.tenants.tenant import password_hashes
from tests.support.feature_engine import Engine
from tests.support.tenant_api import serve_tenants


@pytest.fixture
async def portal(tmp_path, monkeypatch):
    monkeypatch.setattr(password_hashes, "hasher", lambda: argon2.PasswordHasher(1, 8, 1))
    engine = Engine()
    engine.furnish()
    engine.run(EnablePortal(public_url="https://portal.example"))
    async with serve_tenants(engine, tmp_path) as served:
        served.acme, served.other = (
            engine.run(CreateCustomer(name=name, email=f"Ops@{name}.example"))["id"] for name in ("acme", "other")
        )
        yield served
    engine.close()
