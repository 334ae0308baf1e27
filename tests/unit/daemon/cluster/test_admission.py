"""What a node that is admitted gets from the cluster."""

from types import SimpleNamespace

from cryptography import x509

from girginosvm.core.clock import LogClock, SystemClock, SystemRandomSource
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.cluster import admission
from girginosvm.daemon.cluster.join_token import hash_token
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.cluster.membership.requests import RequestJoin
from girginosvm.features.cluster.membership.responses import NodeInventory
from girginosvm.http.backend import Caller, Result
from girginosvm.http.certificates import tls
from tests.support.feature_engine import Engine


async def test_certificate_is_trusted_if_the_ca_is_replaced_during_the_admission(tmp_path, monkeypatch):
    engine, config = Engine(), Settings(root=str(tmp_path))
    engine.furnish()
    engine.run(RecordJoinToken(token_hash=hash_token("token")))
    store = tls.CertificateStore(config.path("pki"))
    store.ensure_certificate(["n1"])
    config.path("pki", "cluster.key").write_text("key")

    async def propose_after_rotation(command, actor):
        certificate, key = tls.create_ca()
        store.install_ca(key, [certificate])
        return Result(value=engine.run(command, actor=actor))

    async def query_database(read):
        return read(engine.reader)

    async def own_state():
        return SimpleNamespace(cluster="c1", voters=())

    monkeypatch.setattr(admission, "create_cluster_view", lambda status: status)
    handler = admission.AdmissionHandler(
        config=config,
        client=SimpleNamespace(status=own_state),
        query_database=query_database,
        propose=propose_after_rotation,
        certificates=store,
        random_source=SystemRandomSource(),
        log=Logger(level="error"),
        log_clock=LogClock(SimpleNamespace(wall_ms=lambda: engine.now_ms, monotonic_ms=SystemClock().monotonic_ms)),
        get_addresses=own_state,
    )
    request = RequestJoin(
        token="token",
        member="0190aaaa-0000-7000-8000-000000000002",
        name="n2",
        address="192.0.2.2:1995",
        api="192.0.2.2:1996",
        brought=NodeInventory(),
        level=engine.machine.active_level,
        request=tls.create_csr(tls.new_key()).decode(),
    )
    answer = (await handler.admit(request, Caller())).value
    engine.close()
    certificate, ca = (x509.load_pem_x509_certificate(pem.encode()) for pem in (answer.certificate, answer.authority))
    assert certificate.issuer == ca.subject
