"""Keys and rights of Ceph as a user changes them, with real Ceph, libvirt and QEMU."""

import os
import re
import signal
import time

import pytest

from tests.e2e.test_disk_safety import within
from tests.support.lab.ceph import Ceph, new_key
from tests.support.lab.ceph_guests import counting_image, stored_count
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import CommandError

pytestmark = [pytest.mark.lab, pytest.mark.soak]


class Lab:
    def __init__(self, cluster, ceph):
        self.host, self.node, self.ceph = cluster.hosts["h1"], cluster.nodes["h1"], ceph

    def cli(self, line):
        return self.node(*line.split(), timeout=180)

    def key_file(self, key):
        (file := self.ceph.state / f"key-{time.monotonic_ns()}").write_text(key)
        return file

    def create_pool(self, name, pool, user, key):
        place = f"--ceph-monitors {self.ceph.state}/ceph.conf --ceph-pool {pool} --ceph-user {user}"
        self.cli(f"storage pool create {name} {place} --key-file {self.key_file(key)}")

    def writes(self, name, seconds=30):
        disk = self.cli(f"vm show {name}")["disks"][0]["path"]
        before = stored_count(self.ceph, disk)
        return within(seconds, lambda: stored_count(self.ceph, disk) > before + 1)

    def former_users(self):
        checked = self.cli("storage pool check ceph")
        assert not checked["guests_unknown_on"]
        return [(each["vm"], each["ceph_user"]) for each in checked["former_ceph_users"]]


@pytest.fixture(scope="module")
def lab(tiny):
    with LabCluster(1) as cluster, Ceph(cluster.switch) as ceph:
        cluster.start_nodes(tiny)
        lab = Lab(cluster, ceph)
        lab.cli(f"image upload counter --file {counting_image()}")
        lab.cli(f"storage pool create ceph {' '.join(ceph.options())}")
        yield lab


def test_key_of_a_new_ceph_cluster_is_refused_for_its_type_and_not_for_the_monitors(lab):
    """Ceph 19.2.6 and 20.2.4 create keys of type 2 (aes256k), which librados 18.2 cannot read."""
    with pytest.raises(CommandError) as refusal:
        lab.create_pool("new", "other", "gvm", new_key(2))
    assert "aes256k" in str(refusal.value)


def test_advice_for_a_second_pool_leaves_the_rights_for_the_first(lab):
    lab.ceph.add_pool("fast")
    with pytest.raises(CommandError) as refusal:
        lab.create_pool("fast", "fast", "gvm", lab.ceph.key)
    advice = re.search(r"ceph auth caps client\.gvm .*?pool=[^']*'", str(refusal.value).replace('\\"', '"'))
    lab.ceph.run_as_admin(advice[0])
    lab.cli("vm create first --image counter --memory 128 --disk 1G --network lab --pool ceph")
    assert lab.writes("first")
    lab.create_pool("fast", "fast", "gvm", lab.ceph.key)
    lab.cli("vm delete first --force --purge --yes")
    lab.cli("storage pool delete fast")


def test_vm_starts_again_by_itself_after_the_documented_change_of_the_key(lab):
    lab.cli("vm create web --image counter --memory 128 --disk 1G --network lab --pool ceph")
    assert lab.writes("web")
    assert lab.former_users() == []
    lab.cli(f"storage pool set ceph --ceph-user second --key-file {lab.key_file(lab.ceph.add_user('second'))}")
    assert lab.former_users() == [("web", "gvm")]
    (old,) = lab.host.qemu_pids()
    os.kill(old, signal.SIGKILL)  # a boot of the host ends it in the same way
    assert within(60, lambda: old not in lab.host.qemu_pids())
    has_started = lab.writes("web", 60)
    vm = lab.cli("vm show web")
    assert has_started, (vm["state"], vm["problem"])
    assert lab.former_users() == []
    lab.ceph.command("auth rm", entity="client.gvm")
    assert lab.writes("web")
