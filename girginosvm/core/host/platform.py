"""The operating systems that the product installs on, and what each one calls its packages and services.

Only code that runs on one host, for that host, may call `host_platform` and `host_names`. A log command runs
on every node and must give the same result everywhere, so it reads a node's stored facts.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, Literal, NamedTuple

Platform = Literal["almalinux", "debian"]

OS_RELEASE = Path("/etc/os-release")


class Names(NamedTuple):
    """The commands, services and packages of a platform that messages name. Blanks separate several of one kind."""

    title: str
    installer: str
    # Services, and their files.
    libvirt_daemon: str
    libvirt_sockets: str
    secret_services: str
    time_service: str
    libvirt_guests_settings: str
    drbd_module: str  # it loads the other ones
    # Packages.
    qemu: str
    qemu_img: str
    libnbd: str
    libguestfs: str
    ldap_client: str
    nfs_client: str
    ceph_client: str
    lun_tools: str
    secret_driver: str
    network_manager: str
    drbd: str
    drbd_source: str  # follows the command, if the packages are not those of the distribution
    drbd_9_upgrade: str
    drbd_signing_key: str  # for Secure Boot, of a module that does not come with the kernel

    def install(self, packages: str) -> str:
        """Return the command that installs these packages."""
        return f"{self.installer} {packages}"


NAMES: Final[dict[Platform, Names]] = {
    "almalinux": Names(
        title="AlmaLinux",
        installer="dnf install",
        libvirt_daemon="virtqemud",
        libvirt_sockets="virtqemud.socket virtlogd.socket",
        secret_services="virtsecretd.socket virtsecretd",
        time_service="chronyd",
        libvirt_guests_settings="/etc/sysconfig/libvirt-guests",
        drbd_module="drbd_transport_tcp",
        qemu="qemu-kvm",
        qemu_img="qemu-img",
        libnbd="libnbd",
        libguestfs="libguestfs libguestfs-appliance",
        ldap_client="openldap-clients",
        nfs_client="nfs-utils",
        ceph_client="librbd1 qemu-kvm-block-rbd",
        lun_tools="device-mapper-multipath sg3_utils lvm2",
        secret_driver="libvirt-daemon-driver-secret",
        network_manager="NetworkManager",
        drbd="drbd9x-utils kmod-drbd9x",
        drbd_source=" (from ELRepo)",
        drbd_9_upgrade="dnf upgrade kmod-drbd9x",
        drbd_signing_key="/etc/pki/elrepo/SECURE-BOOT-KEY-elrepo.org.der",
    ),
    "debian": Names(
        title="Debian",
        installer="apt install",
        libvirt_daemon="libvirtd",
        libvirt_sockets="libvirtd.socket virtlogd.socket",
        secret_services="libvirtd",
        time_service="chrony",
        libvirt_guests_settings="/etc/default/libvirt-guests",
        drbd_module="drbd",
        qemu="qemu-system-x86",
        qemu_img="qemu-utils",
        libnbd="libnbd0",
        libguestfs="libguestfs0t64",
        ldap_client="ldap-utils",
        nfs_client="nfs-common",
        ceph_client="librbd1 qemu-block-extra",
        lun_tools="multipath-tools sg3-utils lvm2",
        secret_driver="libvirt-daemon-driver-secret",
        network_manager="network-manager",
        drbd="drbd-utils linux-image-amd64",  # the kernels for clouds have no DRBD
        drbd_source="",
        drbd_9_upgrade="apt install drbd-dkms",  # from LINBIT
        drbd_signing_key="/var/lib/dkms/mok.pub",
    ),
}
# The beginnings of ``PRETTY_NAME`` in os-release(5).
_SYSTEMS: Final[dict[Platform, tuple[str, ...]]] = {
    "almalinux": ("AlmaLinux", "Rocky Linux", "Red Hat Enterprise Linux", "CentOS Stream"),
    "debian": ("Debian",),
}


def platform_of(os_release: str) -> Platform:
    """Return the platform that the text of os-release(5) describes.

    Every system other than Debian counts as AlmaLinux, the first platform.
    """
    for line in os_release.splitlines():
        key, _, value = line.strip().partition("=")
        if key == "ID" and value.strip("\"'") == "debian":
            return "debian"
    return "almalinux"


def reported_platform(os: str) -> Platform | None:
    """Return the platform of a node that has reported this name of its system, or None for any other system."""
    return next((platform for platform, names in _SYSTEMS.items() if os.startswith(names)), None)


def host_platform() -> Platform:
    """Return the platform of the host that this process runs on."""
    try:
        return platform_of(OS_RELEASE.read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return "almalinux"


def host_names() -> Names:
    """Return the names on the host that this process runs on."""
    return NAMES[host_platform()]
