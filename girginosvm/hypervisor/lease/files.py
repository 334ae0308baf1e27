"""The files through which the agent and the guard share leases, so that neither needs the other one to run.

The agent writes ``<vm>.json``. The guard writes the times in ``<vm>.renewed`` and ``<vm>.granted``. The directory is
empty after a boot.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from girginosvm.core.host.leases import LeaseSpec, ObservedLease


class LeaseFiles:
    """The directory is created when it is needed. Only its owner can read it, since it has secrets."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def specs(self) -> dict[str, LeaseSpec]:
        """Return all leases by VM."""
        specs = (self.spec(path.stem) for path in sorted(self._directory.glob("*.json")))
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
            granted_until_ms=int(self._read(spec.vm, "granted") or 0),
        )

    def write_spec(self, spec: LeaseSpec) -> None:
        """Add or change a lease."""
        self._directory.parent.mkdir(parents=True, exist_ok=True)
        self._directory.mkdir(mode=0o700, exist_ok=True)
        self._write(spec.vm, "json", msgspec.json.encode(spec))

    def record_renewal(self, vm: str, at_ms: int) -> None:
        """Record when the present lease was requested."""
        self._write(vm, "renewed", b"%d" % at_ms)

    def record_grant(self, vm: str, until_ms: int) -> None:
        """Record until when this host must not start the VM. The time never goes back."""
        self._write(vm, "granted", b"%d" % max(until_ms, int(self._read(vm, "granted") or 0)))

    def remove(self, vm: str) -> None:
        """Delete all files of a lease."""
        for path in self._directory.glob(f"{vm}.*"):
            path.unlink(missing_ok=True)

    def _read(self, vm: str, suffix: str) -> bytes:
        try:
            return (self._directory / f"{vm}.{suffix}").read_bytes()
        except FileNotFoundError:
            return b""

    def _write(self, vm: str, suffix: str, data: bytes) -> None:
        partial = self._directory / f"{vm}.{suffix}.new"
        partial.write_bytes(data)
        partial.replace(self._directory / f"{vm}.{suffix}")
