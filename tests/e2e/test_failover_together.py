"""Two real guests on real Ceph, which a rule keeps together, stay on one node through a failover and a migration."""

import pytest

from tests.support.lab.ceph_cluster import CephCluster
from tests.support.lab.shared_pool_cluster import SharedVm

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_failover_and_migration_keep_two_guests_together() -> None:
    with CephCluster() as cluster:
        vms = [SharedVm(cluster), SharedVm(cluster, name="second", address="")]
        assert sorted(vm.wait_until_protected()[1] for vm in vms) == ["h2", "h3"]  # without the rule they would part
        cluster.nodes["h1"]("placement", "rule", "create", "pair", "--vm", "counter,second", "--together")
        cluster.wait_for("/v1/placement-rules/pair", lambda rule: rule["state"] == "holds")
        (standby,) = {vm.wait_until_protected()[1] for vm in vms}

        written = [vm.wait_for_write("h1")[-1] for vm in vms]
        cluster.failed = "h1"
        cluster.hosts["h1"].power_off()
        assert [vm.wait_for_write(standby)[0] > last for vm, last in zip(vms, written, strict=True)] == [True, True]
        (third,) = {"h2", "h3"} - {standby}
        assert [len(cluster.hosts[node].qemu_pids()) for node in (standby, third)] == [2, 0]

        cluster.run(f"/v1/vms/{vms[0].id}/migrate")
        for vm in vms:
            vm.wait_for_write(third)
        rule = cluster.wait_for("/v1/placement-rules/pair", lambda rule: rule["state"] == "holds")
        assert [member["node"] for member in rule["members"]] == [third, third]
