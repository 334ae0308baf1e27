"""Which part a host has in Ceph, by the addresses in the maps of monitors and OSDs."""

import pytest

from girginosvm.hypervisor.shared_storage.ceph import daemons


class Maps:
    """Each daemon is a letter for its host, which is a capital if it is up. The asking host is "a"."""

    def __init__(self, monitors, osds):
        self.monitors, self.osds, self.epoch, self.asked = monitors, osds, 1, []

    def command(self, prefix):
        self.asked.append(prefix)
        return {
            "mon dump": {
                "mons": [{"rank": n, **addresses(host)} for n, host in enumerate(self.monitors)],
                "quorum": [n for n, host in enumerate(self.monitors) if host.isupper()],
            },
            "osd stat": {"epoch": self.epoch},
            "osd dump": {"epoch": self.epoch, "osds": [{"up": int(x.isupper()), **addresses(x)} for x in self.osds]},
        }[prefix]


def addresses(host):
    return {"public_addrs": {"addrvec": [{"type": "v2", "addr": f"[2001:db8::{host.lower()}]:6800", "nonce": 1}]}}


@pytest.fixture(autouse=True)
def host_a(monkeypatch):
    monkeypatch.setattr(daemons, "is_local", lambda ceph, address: address == "[2001:db8::a]:0")


@pytest.mark.parametrize(
    ("monitors", "osds", "part"),
    [
        ("BCD", "BCd", "none"),
        ("aBC", "aBC", "stopped"),
        ("ABC", "BC", "running"),
        ("B", "aAB", "running"),
        ("AB", "B", "quorum"),
        ("ABc", "ABC", "quorum"),
    ],
)
def test_part_of_a_host_follows_its_monitors_and_osds(monitors, osds, part):
    assert daemons.part_of_host(Maps(monitors, osds)) == part


def test_map_of_osds_is_read_again_only_after_a_change():
    ceph = Maps("B", "A")
    assert ([daemons.part_of_host(ceph) for _ in range(2)], ceph.asked.count("osd dump")) == (["running"] * 2, 1)
    ceph.osds, ceph.epoch = "a", 2
    assert daemons.part_of_host(ceph) == "stopped"


def test_part_is_unknown_without_the_right_to_read_the_maps():
    def refuse(prefix):
        raise PermissionError(prefix)

    ceph = Maps("B", "B")
    ceph.command = refuse
    assert daemons.part_of_host(ceph) == "unknown"
