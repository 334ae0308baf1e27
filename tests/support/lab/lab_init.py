"""Process 1 of a virtual host (private mounts, a bridge, libvirt) or of the switch between hosts (two bridges).

After the setup it reaps orphaned processes. It runs as a plain script in new namespaces. When it ends, the kernel kills
the rest of the pid namespace, and mounts and network devices vanish with their last process.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import stat
import subprocess
import sys
from pathlib import Path

BRIDGE = "br-vsw"
OUTSIDE_ADDRESS = "10.78.0.1/24"
PRIVATE_DIRECTORIES = {  # directory below the state directory: where the host sees it
    "run": "/run",
    "etc": "/etc/libvirt",
    "libvirt": "/var/lib/libvirt",
    "log": "/var/log/libvirt",
    "cache": "/var/cache/libvirt",
}


def run(*argv: str) -> None:
    subprocess.run(argv, check=True, stdin=subprocess.DEVNULL)


def mount_private_directories(state: Path, *, use_kvm: bool) -> None:
    """Mount /proc, /sys, /dev/shm, /run and libvirt's directories for this host only.

    No control groups stay mounted, so libvirt does not use them and leaves none behind. It would also find those below
    /machine, where the target system has the root directory of the computer that runs the tests.
    """
    run("mount", "-t", "proc", "proc", "/proc")
    for mount_point in filter(os.path.ismount, ("/sys", "/machine/sys")):
        run("umount", "--recursive", "--lazy", mount_point)  # only in this namespace
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    for source, target in PRIVATE_DIRECTORIES.items():
        Path(target).mkdir(parents=True, exist_ok=True)
        run("mount", "--bind", str(state / source), target)
    mount_kvm_device(state, usable=use_kvm)


def mount_kvm_device(state: Path, *, usable: bool) -> None:
    """Replace /dev/kvm, if this machine has it, by one that QEMU's user can open, as udev does.

    If it is not ``usable``, it becomes a device with which QEMU fails at once, and which only root can open. In both
    cases libvirt has to find the same as root and as QEMU's user: otherwise it probes QEMU again at every call, which
    takes 2 s.
    """
    system_device = Path("/dev/kvm")
    if not system_device.exists():
        return
    device = state / "kvm"
    device.unlink(missing_ok=True)
    os.mknod(device, 0o600 | stat.S_IFCHR, (system_device if usable else Path("/dev/null")).stat().st_rdev)
    device.chmod(0o666 if usable else 0o600)
    run("mount", "--bind", str(device), str(system_device))


def create_bridge(name: str) -> None:
    run("ip", "link", "add", name, "type", "bridge")
    run("ip", "link", "set", name, "up")


def configure_network() -> None:
    """Disable automatic IPv6 addresses, and enable the loopback device."""
    for name in ("net/ipv6/conf/all/disable_ipv6", "net/ipv6/conf/default/disable_ipv6"):
        with contextlib.suppress(OSError):
            Path("/proc/sys", name).write_text("1")
    run("ip", "link", "set", "lo", "up")


def create_outside_namespace() -> int:
    """Create a second network namespace behind the bridge. Returns the pid of the process that keeps it."""
    read_end, write_end = os.pipe()
    keeper = subprocess.Popen(
        ["unshare", "--net", "sh", "-c", f"echo >&{write_end}; exec {write_end}>&-; exec sleep infinity"],
        stdin=subprocess.DEVNULL,
        pass_fds=[write_end],
    )
    os.close(write_end)
    os.read(read_end, 1)
    os.close(read_end)
    run("ip", "link", "add", "outside", "type", "veth", "peer", "name", "eth0", "netns", str(keeper.pid))
    run("ip", "link", "set", "outside", "master", BRIDGE, "up")
    ip = ("nsenter", "-t", str(keeper.pid), "-n", "ip")
    run(*ip, "link", "set", "lo", "up")
    run(*ip, "addr", "add", OUTSIDE_ADDRESS, "dev", "eth0")
    run(*ip, "link", "set", "eth0", "up")
    return keeper.pid


def reap_children(*, watch_owner: bool) -> None:
    """Reap orphaned processes. With ``watch_owner``, return when the owner ends and so closes standard input."""
    # The kernel then reaps them at once, as systemd does. libvirt waits for that when it ends QEMU.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        readable, _, _ = select.select([0] if watch_owner else [], [], [], 1.0)
        if readable and not os.read(0, 1):
            return
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass


def start_host(state: Path, name: str, *, on_switch: bool, use_kvm: bool, with_services: bool) -> None:
    """Set up a host. On a switch, the switch connects its bridge to the outside."""
    socket.sethostname(name)
    mount_private_directories(state, use_kvm=use_kvm)
    configure_network()
    create_bridge(BRIDGE)
    if not on_switch:
        (state / "outside.pid").write_text(f"{create_outside_namespace()}\n")
    if with_services:
        run(str(Path(__file__).with_name("host_services.sh")))
    run("virtlogd", "--daemon", "--pid-file", "/run/virtlogd.pid")
    run("libvirtd", "--daemon", "--pid-file", "/run/libvirtd.pid")


def start_switch(state: Path) -> None:
    """Create a bridge for the management links of hosts, and one for their VMs with an address for tests.

    Nothing is routed between them.
    """
    configure_network()
    Path("/proc/sys/net/ipv4/ip_forward").write_text("0")
    create_bridge("mgmt")
    create_bridge("guests")
    run("ip", "addr", "add", OUTSIDE_ADDRESS, "dev", "guests")
    (state / "ready").touch()


def main() -> int:
    kind, state, options, end_mode = sys.argv[1], Path(sys.argv[2]), sys.argv[3:-1], sys.argv[-1]
    os.umask(0o022)
    if kind == "host":
        name, connection, acceleration, system = options
        start_host(
            state,
            name,
            on_switch=connection == "wired",
            use_kvm=acceleration == "kvm",
            with_services=system == "target",
        )
    else:
        start_switch(state)
    reap_children(watch_owner=end_mode == "watch")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
