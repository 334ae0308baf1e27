"""Idempotency-Keys of requests that consist of several steps: a secret is shown once, a file is stored once.

This also holds when the repeated request is sent to another node, or when the first response was lost.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Conflict, Invalid, NoQuorum, OutcomeUnknown
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.api.authentication import AuthService
from girginosvm.daemon.api.uploads import ImageUploads
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.features.access.auth.token_commands import CreateToken
from girginosvm.features.cluster.membership.join_tokens import CreateJoinToken
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.commands import UploadImage
from girginosvm.http.backend import Caller, Result, Upload
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.hypervisor.fake.host import FakeHost
from tests.support.feature_engine import ADMIN, NODE
from tests.unit.daemon.api.test_executor import LogNode, node, other_node
from tests.unit.hypervisor.test_qcow2 import image

__all__ = ["node", "other_node"]
BILLING_TOKEN = CreateToken(name="billing", role="viewer")


def caller(user: str = "p1") -> Caller:
    return Caller(actor=Actor("session", user, f"{user}@example.net", Role.ADMIN, "192.0.2.1"))


async def create_token(node: LogNode, key: str, user: str = "p1", request: CreateToken = BILLING_TOKEN) -> Result:
    auth = AuthService(
        query_database=node.readers.read_inline,
        propose=node.executor.execute,
        decrypt=str,
        mac=bytes,
        clock=SystemClock(),
        random_source=SystemRandomSource(),
        hash_time_cost=1,
    )
    return await auth.handle(request, caller(user), idempotency_key=key, reason="for the books")


async def create_join_token(node: LogNode, key: str, tmp_path: Path) -> Result:
    certificates = CertificateStore(tmp_path / "pki")
    certificates.ensure_certificate(["n1"])
    membership = MembershipService(
        gate=None,
        get_context=None,
        config=Settings(root=str(tmp_path), address="192.0.2.1"),
        client=None,
        query_database=node.readers.read_inline,
        propose=node.executor.execute,
        certificates=certificates,
        clock=SystemClock(),
        random_source=SystemRandomSource(),
        log=Logger(),
        decrypt=str,
        restart=lambda: None,
        identity=NodeIdentity(NODE, "c1", 0),
        name="n1",
    )
    return await membership.handle(CreateJoinToken(), caller(), idempotency_key=key, reason="")


async def conflict_of(response: Any) -> Conflict:
    with pytest.raises(Conflict) as caught:
        await response
    return caught.value


async def test_repeated_token_request_does_not_show_the_secret_again(node: LogNode) -> None:
    first = await create_token(node, "k1")
    problem = await conflict_of(create_token(node, "k1"))
    assert (problem.code, "billing" in problem.detail) == ("secret-shown-once", True)
    assert "token delete billing" in problem.hint
    (row,) = node.engine.rows("SELECT name, created_by FROM token")
    assert (row["name"], row["created_by"]) == ("billing", "p1@example.net")
    assert first.value.token.startswith("ops-")
    (event,) = node.engine.rows("SELECT why FROM event WHERE kind = 'token.created'")
    assert event["why"] == "for the books"


async def test_idempotency_key_belongs_to_one_user_and_one_request(node: LogNode) -> None:
    await create_token(node, "k1")
    with pytest.raises(Invalid) as caught:
        await create_token(node, "k1", request=CreateToken(name="second"))
    assert caught.value.code == "idempotency-mismatch"
    await create_token(node, "k1", user="p2", request=CreateToken(name="second"))
    assert len(node.engine.rows("SELECT 1 FROM token")) == 2


async def test_other_node_recognizes_the_idempotency_key(node: LogNode, other_node: LogNode) -> None:
    await create_token(node, "k1")
    other_node.engine.append(other_node.missing_entries.pop())
    assert (await conflict_of(create_token(other_node, "k1"))).code == "secret-shown-once"
    assert other_node.proposed == []


async def test_retry_after_lost_connection_shows_the_secret(node: LogNode) -> None:
    node.outcomes = [(True, OutcomeUnknown("connection-lost", "lost")), (False, NoQuorum("no-leader", "no leader"))]
    answer = await create_token(node, "k1")
    assert answer.value.token.startswith("ops-")
    assert len(node.engine.rows("SELECT 1 FROM token")) == 1


async def test_repeated_join_token_request_does_not_show_the_secret_again(node: LogNode, tmp_path: Path) -> None:
    first = await create_join_token(node, "k1", tmp_path)
    problem = await conflict_of(create_join_token(node, "k1", tmp_path))
    assert (problem.code, first.value.expires_at in problem.detail) == ("secret-shown-once", True)
    assert len(node.engine.rows("SELECT 1 FROM join_token")) == 1
    await create_join_token(node, "k2", tmp_path)
    assert len(node.engine.rows("SELECT 1 FROM join_token")) == 2


async def test_repeated_upload_stores_the_image_once(node: LogNode, tmp_path: Path) -> None:
    context = NodeContext(
        handlers=REGISTRY.handlers,
        node=NODE,
        node_name="h1",
        settings=Settings(root=str(tmp_path)),
        host=FakeHost(tmp_path / "host.json"),
        query_database=None,
        propose=None,
        decrypt=str,
        clock=SystemClock(),
        log=Logger(),
        progress={},
    )
    uploads = ImageUploads(node.executor, context, SystemRandomSource())

    async def upload_image(key: str, name: str = "fresh") -> Result:
        request = UploadImage(name=name)
        path, _ = uploads.prepare(None)
        path.write_bytes(image())
        upload = Upload(path=path, size_bytes=path.stat().st_size)
        return await uploads.store(request, ADMIN, upload, idempotency_key=key, reason="")

    first, repeated = await upload_image("k1"), await upload_image("k1")
    assert (repeated.value, first.replayed, repeated.replayed) == (first.value, False, True)
    assert [file.stem for file in context.image_path("").iterdir()] == [first.value["image"]]
    assert (await conflict_of(upload_image("k2"))).code == "image-exists"
    with pytest.raises(Invalid) as caught:
        await upload_image("k1", name="another")
    assert caught.value.code == "idempotency-mismatch"
    assert [file.stem for file in context.image_path("").iterdir()] == [first.value["image"]]
