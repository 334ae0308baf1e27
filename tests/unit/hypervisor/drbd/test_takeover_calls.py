"""The programs that the driver runs for a takeover. Those of drbdsetup are what `drbdadm --dry-run` 9.22 prints."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.drbd import connections, kernel_module, replicas, resources, roles
from girginosvm.hypervisor.process import ProcessResult

REFUSAL = "State change failed: (-2) Need access to UpToDate data"


@pytest.fixture
def create_driver(tmp_path, monkeypatch):
    def create(version, *, disk_count=1, network="192.0.2.", error="", complete=True):
        async def run(*argv, **_):
            calls.append(" ".join((argv[0], *argv[3:]) if argv[0] == "drbdadm" else argv))
            return ProcessResult(code=17 if error else 0, out="", err=error, took_ms=0)

        async def read_status(*_):
            calls.append("status")
            return "exists resource name:v role:Secondary"

        for module in (connections, resources, roles):
            monkeypatch.setattr(module, "run", run)
        monkeypatch.setattr(resources, "run_checked", read_status)
        monkeypatch.setattr(kernel_module, "loaded_version", lambda: version)
        nodes = (ReplicaNode("n1", 0, f"{network}1"), ReplicaNode("n2", 1, f"{network}2"))
        disks = tuple(ReplicaDisk(n, 1000 + n, f"/srv/v-{n}.raw", 4096) for n in range(disk_count))
        driver, calls = replicas.DrbdReplicas(tmp_path), []
        driver._resources.write(
            ReplicaSpec(vm="v", node="n2", nodes=nodes, port=7789, secret="s", disks=disks), complete=complete
        )
        return driver, calls

    return create


@pytest.mark.parametrize(
    ("version", "options", "connection", "target"),
    [
        (8, {}, "ipv4:192.0.2.2:7789 ipv4:192.0.2.1:7789", "1000"),
        (8, {"network": "2001:db8::"}, "ipv6:[2001:db8::2]:7789 ipv6:[2001:db8::1]:7789", "1000"),
        (9, {"disk_count": 2}, "v 0", "v"),
    ],
)
async def test_each_step_is_one_program(create_driver, version, options, connection, target):
    driver, calls = create_driver(version, **options)
    await driver.disconnect("v")
    await driver.promote("v")
    assert calls == [f"drbdsetup disconnect {connection} --force", f"drbdsetup primary {target}"]


async def test_resource_whose_change_was_interrupted_is_left_to_drbdadm(create_driver):
    driver, calls = create_driver(8, complete=False)
    await driver.disconnect("v")
    await driver.promote("v")
    assert calls == ["drbdadm disconnect --force v", "status", "drbdadm primary v"]


@pytest.mark.parametrize(
    ("version", "expected"),
    [(8, ["status", "drbdadm primary v", "drbdadm secondary v"]), (9, ["drbdsetup primary v", "status"])],
)
async def test_refused_promotion_is_undone_where_each_disk_has_a_role(create_driver, version, expected):
    driver, calls = create_driver(version, disk_count=2, error=REFUSAL)
    with pytest.raises(HostError) as refusal:
        await driver.promote("v")
    assert (refusal.value.code, calls) == ("replica-refused", expected)
