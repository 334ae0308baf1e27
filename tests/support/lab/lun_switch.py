"""The networks of hosts that share a LUN: those for management and replication, and one for each path."""

from __future__ import annotations

from tests.support.lab.kernel_network import ReplicationSwitch

PATHS = (1, 2)


class LunSwitch(ReplicationSwitch):
    """hN has the address 10.90.PATH.(10+N) on each path. The switch itself is on the replication network."""

    def start(self) -> None:
        super().start()
        self._kernels: set[str] = set()
        self._run("ip", "link", "set", "replication", "address", "02:00:00:02:00:fa")
        self._run("ip", "addr", "add", "10.79.0.250/24", "dev", "replication")
        for path in PATHS:
            self._run("ip", "link", "add", f"path{path}", "up", "type", "bridge")

    def connect_kernel(self, host: str) -> list[str]:
        """Create the interfaces of a kernel, unless they exist. Returns them, that for replication first."""
        bridges = {f"{host}r": "replication", **{f"{host}p{path}": f"path{path}" for path in PATHS}}
        if host not in self._kernels:
            self._kernels.add(host)
            for tap, bridge in bridges.items():
                self._run("ip", "tuntap", "add", tap, "mode", "tap")
                self._run("ip", "link", "set", tap, "master", bridge, "up")
        return list(bridges)

    def cut_path(self, host: str, path: int) -> None:
        """Lose all frames from and to a host on one path. The host notices that only by the silence."""
        self._run("ip", "link", "set", f"{host}p{path}", "nomaster")

    def restore_path(self, host: str, path: int) -> None:
        self._run("ip", "link", "set", f"{host}p{path}", "master", f"path{path}")
