"""A cluster whose customers get e-mail from a real SMTP server."""

import argon2
import pytest

from girginosvm.features.tenants.tenant import password_hashes
from tests.support.alert_receivers import MailServer
from tests.support.customer_mail import serve_mail


@pytest.fixture(scope="package")
def running_server(tmp_path_factory):
    with MailServer(tmp_path_factory.mktemp("smtp"), tls="none") as server:
        yield server


@pytest.fixture
async def cloud(tmp_path, monkeypatch, running_server):
    monkeypatch.setattr(password_hashes, "hasher", lambda: argon2.PasswordHasher(1, 8, 1))
    running_server.mails, running_server.refusals, running_server.data_reply = [], {}, "250 OK"
    async with serve_mail(tmp_path, running_server) as served:
        yield served
