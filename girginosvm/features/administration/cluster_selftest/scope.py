"""Chooses the steps of the acceptance test that new packages concern."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Final, get_args

from msgspec.structs import replace

from girginosvm.features.administration.cluster_selftest import records
from girginosvm.features.administration.cluster_selftest.records import VERSIONS, HostVersions, Setup, StepKind
from girginosvm.state.records import Database

Steps = frozenset[StepKind]
ALL_STEPS: Final[Steps] = frozenset(get_args(StepKind))
_LINKS: Final[Steps] = frozenset({"ports", "mtu"})
_BACKUPS: Final[Steps] = frozenset({"backup", "restore"})
_REPLICAS: Final[Steps] = frozenset({"replication", "handover"})
_STORAGE: Final[Steps] = _REPLICAS | _BACKUPS | {"flush", "snapshot", "migration", "resize"}
_NETWORK: Final[Steps] = _LINKS | _REPLICAS | {"network", "migration"}
# The other steps need these: they check the node, make and delete the VMs, and list the denials.
_BASIC: Final[Steps] = frozenset({"node", "create", "delete", "selinux"})
_BY_PACKAGES: Final[dict[str, Steps]] = {
    "kernel kernel-core kernel-modules* kernel-*k* kernel-rt* kernel-uek* *linux-firmware microcode_ctl "
    "amd-ucode-firmware glibc systemd systemd-udev selinux-policy*": ALL_STEPS,
    "qemu* libvirt* python3-libvirt seabios* seavgabios* ipxe*": ALL_STEPS - _LINKS,
    "*drbd*": _REPLICAS,
    "lvm2* device-mapper* xfsprogs e2fsprogs nfs-utils ceph* librados* librbd*": _STORAGE,
    "iscsi-initiator-utils* sg3_utils* cryptsetup* tpm2-tss": _STORAGE,
    "NetworkManager* firewalld* nftables iptables* iproute* dnsmasq wireguard*": _NETWORK,
    "edk2* swtpm* libtpms": frozenset({"uefi"}),
    "restic rclone libnbd nbdkit* openssh* ca-certificates": _BACKUPS,
    "openssl* gnutls": _BACKUPS | {"console", "migration"},
    # Debian's names, where they differ.
    "linux-image-* firmware-* *-microcode libc6 udev apparmor* libapparmor*": ALL_STEPS,
    "dmsetup dmeventd libdevmapper* thin-provisioning-tools nfs-common": _STORAGE,
    "open-iscsi libopeniscsiusr multipath-tools* libmpath* sg3-utils* libsgutils*": _STORAGE,
    "libcryptsetup* libtss2*": _STORAGE,
    "network-manager ifupdown* bridge-utils ufw libnftables* libnftnl* dnsmasq-base": _NETWORK,
    "ovmf* libtpms0": frozenset({"uefi"}),
    "libnbd0 libnbd-bin": _BACKUPS,
    "libssl* libgnutls*": _BACKUPS | {"console", "migration"},
}
_BY_VERSION: Final[dict[str, Steps]] = {"qemu": ALL_STEPS - _LINKS, "libvirt": ALL_STEPS - _LINKS}


def steps_for(db: Database, packages: Iterable[str]) -> Steps:
    """Return the steps that these packages concern, and those for each other change since the last pass.

    A run with these steps thus stands for a whole one. After a run that has not passed, only a whole one does.
    """
    run = records.last_run(db)
    if run is None or run.state != "passed":
        return ALL_STEPS
    tested, present = {host.id: host for host in run.setup.hosts}, records.present_hosts(db)
    if tested.keys() != {host.id for host in present}:
        return ALL_STEPS
    found = [_steps_for_change(tested[host.id], host) for host in present]
    names = set(packages)
    for patterns, steps in _BY_PACKAGES.items():
        if any(fnmatchcase(name, pattern) for pattern in patterns.split() for name in names):
            found.append(steps)
    return _BASIC.union(*found) if any(found) else frozenset()


def _steps_for_change(before: HostVersions, now: HostVersions) -> Steps:
    changed = (name for name in VERSIONS if getattr(before, name) != getattr(now, name))
    return frozenset[StepKind]().union(*(_BY_VERSION.get(name, ALL_STEPS) for name in changed))


def with_reported_versions(db: Database, setup: Setup) -> Setup:
    """Return the setup of a run after an upgrade, with the versions that nodes have reported only after its start."""
    present = {host.id: host for host in records.present_hosts(db)}

    def tested(host: HostVersions) -> HostVersions:
        now = present.get(host.id, host)
        return now if all(map(setup.has_step, _steps_for_change(host, now))) else host

    return replace(setup, hosts=list(map(tested, setup.hosts)))
