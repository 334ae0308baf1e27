"""The files through which the agent and the guard share leases, so that neither needs the other one to run.

The agent writes ``<vm>.json``, ``own.offers`` and ``own.alive``. The guard writes the times in ``<vm>.renewed``,
``.asked``, ``.granted``, ``.refused`` and ``.offered``. The directory is empty after a boot. During an upgrade, an
agent and a guard of different releases share these files.
"""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.core.system import path_checks


class LeaseFiles:
    """The directory is created when it is needed. Only its owner can read it, since it has secrets."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def specs(self) -> dict[str, LeaseSpec]:
        """Return all leases by VM."""
        try:
            names = sorted(os.listdir(self._directory))
        except FileNotFoundError:
            return {}
        specs = (self.spec(name.removesuffix(".json")) for name in names if name.endswith(".json"))
        return {spec.vm: spec for spec in specs if spec is not None}

    def spec(self, vm: str) -> LeaseSpec | None:
        """Return one lease."""
        data = self._read(vm, "json")
        return msgspec.json.decode(data, type=LeaseSpec) if data else None

    def observe(self, spec: LeaseSpec) -> ObservedLease:
        """Return a lease with its times."""
        return ObservedLease(
            spec=msgspec.structs.replace(spec, secret=""),
            renewed_ms=int(self._read(spec.vm, "renewed") or 0),
            granted_ms=int(self._read(spec.vm, "asked") or 0),
            granted_until_ms=int(self._read(spec.vm, "granted") or 0),
            refused_ms=int(self._read(spec.vm, "refused") or 0) if spec.role == "none" else 0,
            offered_ms=int(self._read(spec.vm, "offered") or 0) if spec.role == "grant" else 0,
        )

    def offers(self) -> dict[str, int]:
        """Return until when each VM is offered to its standby node."""
        return msgspec.json.decode(self._read("own", "offers") or b"{}", type=dict[str, int])

    def agent_alive_ms(self) -> int | None:
        """Return the time of the agent's last sign of life. None: it has given none, as releases before 0.5.0."""
        return int(data) if (data := self._read("own", "alive")) else None

    def record_agent_alive(self, at_ms: int) -> None:
        """Record that the agent works."""
        self._write("own", "alive", b"%d" % at_ms)

    def has_directory(self) -> bool:
        """Return whether the directory was created since the boot."""
        return path_checks.is_dir(self._directory)

    def create_directory(self) -> None:
        """Create the directory, unless it exists."""
        self._directory.parent.mkdir(parents=True, exist_ok=True)
        self._directory.mkdir(mode=0o700, exist_ok=True)

    def write_spec(self, spec: LeaseSpec) -> None:
        """Add or change a lease. A new secret means a new standby node, for which earlier grants do not count."""
        self.create_directory()
        if (before := self.spec(spec.vm)) and before.secret != spec.secret:
            (self._directory / f"{spec.vm}.renewed").unlink(missing_ok=True)
        self._write(spec.vm, "json", msgspec.json.encode(spec))

    def record_renewal(self, vm: str, at_ms: int) -> None:
        """Record when the present lease was requested."""
        self._write(vm, "renewed", b"%d" % at_ms)

    def record_grant(self, vm: str, at_ms: int, wait_ms: int) -> None:
        """Record a grant, and until when this host must not open the VM's interfaces. That time never goes back."""
        self._write(vm, "granted", b"%d" % max(at_ms + wait_ms, int(self._read(vm, "granted") or 0)))
        self._write(vm, "asked", b"%d" % at_ms)

    def record_refusal(self, vm: str, at_ms: int) -> None:
        """Record a request that got no grant. It still shows that the other host is alive."""
        self._write(vm, "refused", b"%d" % at_ms)

    def write_offers(self, offers: dict[str, int]) -> None:
        """Replace all offers."""
        self.create_directory()
        self._write("own", "offers", msgspec.json.encode(offers))

    def record_offer(self, vm: str, at_ms: int) -> None:
        """Record when the VM's node has last offered it to this one."""
        self._write(vm, "offered", b"%d" % at_ms)

    def remove(self, vm: str) -> None:
        """Delete all files of a lease."""
        for path in path_checks.glob(self._directory, f"{vm}.*"):
            path.unlink(missing_ok=True)

    # These two run several times a second for each VM, and would spend most of their time in pathlib.
    def _read(self, vm: str, suffix: str) -> bytes:
        try:
            with open(f"{self._directory}/{vm}.{suffix}", "rb", buffering=0) as file:
                return file.read()
        except FileNotFoundError:
            return b""

    def _write(self, vm: str, suffix: str, data: bytes) -> None:
        path = f"{self._directory}/{vm}.{suffix}"
        with open(f"{path}.new", "wb") as file:
            file.write(data)
        os.replace(f"{path}.new", path)
