"""The networks between hosts with Debian's kernel: those of a switch, and one for replication."""

from __future__ import annotations

from tests.support.lab.lab_switch import Switch

SWITCH_ADDRESS = "10.77.0.250"


class ReplicationSwitch(Switch):
    """A switch with a second network. hN has the address 10.77.0.(10+N) on the first, for management, and
    10.79.0.(10+N) on the second. The faults of ``Switch`` affect the first only."""

    def start(self) -> None:
        super().start()
        self._run("ip", "addr", "add", f"{SWITCH_ADDRESS}/24", "dev", "mgmt")
        self._run("ip", "link", "set", "mgmt", "address", "02:00:00:00:00:fa")  # or it would change with its ports
        self._run("ip", "link", "add", "replication", "type", "bridge")
        self._run("ip", "link", "set", "replication", "up")

    def replication_address(self, host: str) -> str:
        """The address of a host on the replication network."""
        return self.address(host).replace("10.77.", "10.79.")

    def connect_taps(self, host: str) -> tuple[str, str]:
        """Create the interfaces for QEMU, unless they exist. Returns that for management and that for replication."""
        number = host.removeprefix("h")
        taps = (f"m{number}", f"r{number}")
        if host not in self._hosts:
            for tap, bridge in zip(taps, ("mgmt", "replication"), strict=True):
                self._run("ip", "tuntap", "add", tap, "mode", "tap")
                self._run("ip", "link", "set", tap, "master", bridge, "up")
            self._hosts.append(host)
        return taps

    def connect_replication(self, host: str, pid: int) -> None:
        """Connect a host of namespaces to the second network. ``pid`` is its process 1."""
        number, ip = int(host.removeprefix("h")), ("nsenter", "-t", str(pid), "-n", "ip")
        self._run("ip", "link", "del", f"r{number}", check=False)  # from before its last boot
        peer = ("name", "disks0", "address", f"02:00:00:02:00:{number:02x}", "netns", str(pid))
        self._run("ip", "link", "add", f"r{number}", "up", "master", "replication", "type", "veth", "peer", *peer)
        self._run(*ip, "addr", "add", f"{self.replication_address(host)}/24", "dev", "disks0")
        self._run(*ip, "link", "set", "disks0", "up")

    def cut_replication(self, host: str) -> None:
        """Lose all frames from and to a host on the replication network."""
        self._run("ip", "link", "set", f"r{host.removeprefix('h')}", "down")

    def restore_replication(self, host: str) -> None:
        """End what ``cut_replication`` has begun."""
        self._run("ip", "link", "set", f"r{host.removeprefix('h')}", "up")
