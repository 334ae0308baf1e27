"""The files that releases have written, in ``tests/golden/``. ``make_released_data.py`` describes their contents."""

from __future__ import annotations

import hashlib
import json
import tarfile
from pathlib import Path
from typing import Any, Final

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_processes import Node

GOLDEN: Final = Path(__file__).parents[1] / "golden"
CHECKSUMS: Final = GOLDEN / "released.sha256"
ADA: Final = {"email": "ada@example.org", "password": "a long enough password"}
HOST: Final = {"GIRGINOSVM_NODE_NAME": "h1", "GIRGINOSVM_ADDRESS": "127.0.0.1", "GIRGINOSVM_BIND": "127.0.0.1"}
# Where the archive of a data directory has the state of the fake Ceph and NFS.
FAKE_STORAGE: Final = "var/fake-storage.json"
# The recorded VMs in shared pools, each with its pool. The disk of each contains the VM's name.
SHARED_VMS: Final = {"on-ceph": "ceph", "on-nfs": "nfs"}
_BEFORE_LEVEL_4: Final = ("0.1.0", "0.2.0", "0.3.0")


def recorded_root(release: str) -> Path:
    """Return the root of the node that has written the files. Some of them contain this path."""
    directory = Path(f"/tmp/girginosvm-{release}")
    return directory if release in _BEFORE_LEVEL_4 else directory / "h1"  # the fake storage is beside the root


def files_of_release(release: str) -> list[Path]:
    """Return the recorded log, the data, the backups and the interface of a release, as far as they exist."""
    return sorted(GOLDEN.glob(f"*/{release}.*"))


def releases_in(folder: str) -> list[str]:
    """Return the releases that have an archive in ``data`` or ``backups``."""
    return sorted(path.name.removesuffix(".tar.xz") for path in (GOLDEN / folder).glob("*.tar.xz"))


def releases_from_level_4() -> list[str]:
    """Return the releases whose files have shared pools, grants, placement rules, copies and a second site."""
    return [release for release in releases_in("data") if release not in _BEFORE_LEVEL_4]


def recorded_answers(release: str) -> Any:
    """Return the REST answers of a release by their paths."""
    return json.loads((GOLDEN / f"data/{release}.json").read_text(encoding="utf-8"))


def recorded_backups(release: str) -> Any:
    """Return the recovery key of a release's backups, the name of its archive, and each backup of its VM.

    From level 4 on, each backup has its ``copy``, and ``other_site`` has the backups of another cluster.
    """
    return json.loads((GOLDEN / f"backups/{release}.json").read_text(encoding="utf-8"))


def unpack(folder: str, release: str, directory: Path) -> None:
    """Unpack the archive of a release from ``data`` or ``backups``."""
    with tarfile.open(GOLDEN / folder / f"{release}.tar.xz") as archive:
        archive.extractall(directory)


def unpack_node(release: str, root: Path) -> None:
    """Unpack the data directory of a release below another root, and its fake storage beside that root."""
    unpack("data", release, root)
    host_file = root / "var/lib/girginosvm/fake-host.json"
    host_file.write_text(host_file.read_text().replace(str(recorded_root(release)), str(root)))
    if release not in _BEFORE_LEVEL_4:
        storage = FakeHostState(host_file).storage.path
        storage.parent.mkdir(mode=0o700)
        (root / FAKE_STORAGE).rename(storage)


def saved_state(node: Node, vm: str) -> dict[str, Any]:
    """Return what a backup has to keep of a VM: checksums of its disks, its firmware, its size and its user data."""
    shown, host = node.call("GET", f"/v1/vms/{vm}"), node.host_state()
    contents = [host["contents"][str(node.root / disk["path"].lstrip("/"))] for disk in shown["disks"]]
    return {
        "disks": [hashlib.sha256(content.encode()).hexdigest() for content in contents],
        "uefi_variables": host["uefi_variables"][shown["id"]],
        "tpm": host["tpms"][shown["id"]],
        "size": [shown["vcpu"], shown["memory_mb"], *(disk["size_gb"] for disk in shown["disks"])],
        "user_data": node.call("GET", f"/v1/vms/{vm}/cloud-init")["user_data"],
    }
