"""A node that joins a cluster takes no command after it has looked for work in progress."""

import asyncio
from types import SimpleNamespace

import pytest

from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.cluster import join
from girginosvm.daemon.cluster.join_token import encode_token
from girginosvm.daemon.cluster.proposal_gate import ProposalGate
from girginosvm.features.cluster.membership.requests import JoinCluster
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.http.certificates import tls
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm


class Joining:
    """A node with a running VM. The other cluster calls ``on_check`` and ``on_admission`` before it answers."""

    def __init__(self, tmp_path, monkeypatch):
        self.engine = Engine()
        create_cluster(self.engine)
        self.vm = create_vm(self.engine, "web")["vm"]
        self.engine.run(ReportVm(vm=self.vm, node=NODE, state="running", observed_generation=1))
        self.gate, self.may_apply, self.admitted = ProposalGate(self._apply), asyncio.Event(), False
        self.on_check = self.on_admission = None
        settings = Settings(root=str(tmp_path))
        settings.path("pki").mkdir(parents=True)
        store = tls.CertificateStore(settings.path("pki"))
        store.ensure_certificate(["127.0.0.1"])

        async def fetch_ca(*_):
            return store.ca_file.read_text()

        async def read(fetch):
            return fetch(self.engine.reader)

        monkeypatch.setattr(join, "_fetch_ca", fetch_ca)
        monkeypatch.setattr(join, "initial_files", lambda *_: {})
        monkeypatch.setattr(join, "_request_admission", self._answer)
        self._handler = join.JoinHandler(
            config=settings,
            identity=SimpleNamespace(member=NODE),
            query_database=read,
            certificates=store,
            clock=SystemClock(),
            random_source=SystemRandomSource(),
            log=Logger(),
            decrypt=str,
            restart=lambda: None,
            gate=self.gate,
        )

    async def join(self):
        request = JoinCluster(center="https://127.0.0.1:1", token=encode_token(bytes(16), "0" * 64), confirm=True)
        addresses = SimpleNamespace(member=NODE, cluster="old", name="h1", raft="127.0.0.1:2", api="127.0.0.1:3")
        return await self._handler.join(request, addresses, removed=False, may_switch_cluster=False, has_quorum=None)

    async def resize(self):
        await self.gate.propose(GrowDisk(vm=self.vm, size_gb=50))

    async def _apply(self, command):
        await self.may_apply.wait()
        return self.engine.run(command)

    async def _answer(self, url, admission, context):
        self.admitted = bool(admission.request)
        if hook := self.on_admission if self.admitted else self.on_check:
            await hook()
        return SimpleNamespace(
            restored_at_ms=0,
            cluster="new",
            nodes=1,
            conflicts=(),
            encrypted=False,
            takes_former=False,
            level=REGISTRY.level,
        )


@pytest.fixture
def node(tmp_path, monkeypatch):
    node = Joining(tmp_path, monkeypatch)
    yield node
    node.engine.close()


async def test_task_that_is_on_its_way_during_the_check_prevents_the_join(node, monkeypatch):
    close, requests = node.gate.close, []

    async def request_resize():
        requests.append(asyncio.create_task(node.resize()))
        await asyncio.sleep(0)

    node.on_check = request_resize
    monkeypatch.setattr(node.gate, "close", lambda: (close(), node.may_apply.set()))
    with pytest.raises(Conflict, match="these VMs are being changed: web"):
        await node.join()
    assert not node.admitted
    await node.gate.propose(ReportVm(vm=node.vm, node=NODE, state="running", observed_generation=1))


async def test_no_task_begins_during_the_admission_or_after_it(node):
    async def resize_is_refused():
        with pytest.raises(Unavailable, match="this node is joining another cluster"):
            await node.resize()

    node.may_apply.set()
    node.on_admission = resize_is_refused
    assert (await node.join()).status == 202
    await resize_is_refused()
    assert node.engine.rows("SELECT * FROM vm_task") == []
