"""Types of warm standbys: paused QEMUs that wait on a standby node, without the replicated disks of their VM."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.host.host_types import DomainSpec

# The metadata element that makes a domain of libvirt a warm standby.
WARM_STANDBY_URI: Final = "urn:girginosvm:warm-standby:1"


class WarmStandbySpec(msgspec.Struct, frozen=True):
    """The VM that a warm standby becomes. ``variables`` are its UEFI variables; empty: those of a new VM."""

    domain: DomainSpec
    variables: bytes = b""

    @property
    def fingerprint(self) -> str:
        """A hash of all that QEMU is started with. A failover changes generation and epoch, so they do not count."""
        domain = msgspec.structs.replace(self.domain, generation=0, epoch=0)
        return hashlib.sha256(msgspec.json.encode((domain, self.variables))).hexdigest()


class ObservedWarmStandby(msgspec.Struct, frozen=True):
    """A warm standby on this host. ``defect`` says why it cannot be used for any VM, and is empty if it can."""

    fingerprint: str
    defect: str = ""

    def difference(self, spec: WarmStandbySpec) -> str:
        """Return why it cannot become the VM of ``spec``, or an empty text."""
        return self.defect or ("" if self.fingerprint == spec.fingerprint else "the VM has changed")


def file_versions(paths: Iterable[str], root: Path = Path("/")) -> dict[str, str]:
    """Return a text for each file that changes when it is written, replaced or deleted."""
    versions = {}
    for path in paths:
        try:
            status = (root / path.lstrip("/")).stat()
        except OSError:
            versions[path] = ""
        else:
            versions[path] = f"{status.st_ino} {status.st_mtime_ns}"
    return versions


def changed_file(versions: dict[str, str], root: Path = Path("/")) -> str:
    """Return the defect of a warm standby whose files no longer have these ``file_versions``, or an empty text."""
    present = file_versions(versions, root)
    return next((f"{path} has changed" for path in versions if present[path] != versions[path]), "")
