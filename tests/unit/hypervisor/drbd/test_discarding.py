"""The driver sets and takes back `--discard-my-data`. DRBD's programs are replaced by a record of their calls."""

import pytest

from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.drbd import connections, kernel_module, replicas, resources, roles
from girginosvm.hypervisor.process import ProcessResult

SPEC = ReplicaSpec(
    vm="v",
    node="n1",
    nodes=(ReplicaNode("n1", 0, "192.0.2.1"), ReplicaNode("n2", 1, "192.0.2.2")),
    port=7789,
    secret="s",
    disks=(ReplicaDisk(0, 1000, "/srv/v-0.raw", 4096),),
)
STATUS = """\
exists resource name:v role:Secondary suspended:no
exists connection name:v conn-name:n2 connection:{connection} role:Primary
exists device name:v volume:0 disk:UpToDate
exists peer-device name:v conn-name:n2 volume:0 peer-disk:{peer_disk}
"""


class Host:
    def __init__(self, directory, monkeypatch, version):
        self.calls, self.state = [], {"connection": "Connecting", "peer_disk": "DUnknown"}
        for module in (connections, resources, roles):
            monkeypatch.setattr(module, "run", self._run)
        monkeypatch.setattr(resources, "run_checked", self._status)
        monkeypatch.setattr(kernel_module, "loaded_version", lambda: version)
        self.driver = replicas.DrbdReplicas(directory)
        self.driver._resources.write(SPEC, complete=True)

    async def _run(self, *argv, **_):
        self.calls.append(" ".join(argv[3:] if argv[0] == "drbdadm" else argv[1:]))
        return ProcessResult(code=0, out="", err="", took_ms=0)

    async def _status(self, *_):
        return STATUS.format(**self.state)

    async def discards(self):
        return (await self.driver.observe())[0].discards


@pytest.mark.parametrize(
    ("version", "calls"), [(8, ["disconnect v", "connect v"]), (9, ["del-peer v 1", "adjust --skip-disk v"])]
)
async def test_option_is_taken_back(tmp_path, monkeypatch, version, calls):
    host = Host(tmp_path, monkeypatch, version)
    await host.driver.reconnect("v", discard_own_data=True)
    assert (host.calls, await host.discards()) == (["disconnect v", "connect --discard-my-data v"], True)
    host.calls.clear()
    await host.driver.reconnect("v")
    assert (host.calls, await host.discards()) == (calls, False)


@pytest.mark.parametrize(("peer_disk", "discards"), [("UpToDate", False), ("Diskless", True)])
async def test_option_ends_only_when_it_has_met_a_disk(tmp_path, monkeypatch, peer_disk, discards):
    host = Host(tmp_path, monkeypatch, 9)
    await host.driver.reconnect("v", discard_own_data=True)
    host.state = {"connection": "Connected", "peer_disk": peer_disk}
    assert await host.discards() == discards
