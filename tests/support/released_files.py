"""The files that releases have written, in ``tests/golden/``. ``make_released_data.py`` describes their contents."""

from __future__ import annotations

import hashlib
import json
import tarfile
from pathlib import Path
from typing import Any, Final

from tests.support.node_processes import Node

GOLDEN: Final = Path(__file__).parents[1] / "golden"
CHECKSUMS: Final = GOLDEN / "released.sha256"
ADA: Final = {"email": "ada@example.org", "password": "a long enough password"}
HOST: Final = {"GIRGINOSVM_NODE_NAME": "h1", "GIRGINOSVM_ADDRESS": "127.0.0.1", "GIRGINOSVM_BIND": "127.0.0.1"}


def recorded_root(release: str) -> Path:
    """Return the root of the node that has written the files. Some of them contain this path."""
    return Path(f"/tmp/girginosvm-{release}")


def files_of_release(release: str) -> list[Path]:
    """Return the recorded log, the data, the backups and the interface of a release, as far as they exist."""
    return sorted(GOLDEN.glob(f"*/{release}.*"))


def releases_in(folder: str) -> list[str]:
    """Return the releases that have an archive in ``data`` or ``backups``."""
    return sorted(path.name.removesuffix(".tar.xz") for path in (GOLDEN / folder).glob("*.tar.xz"))


def recorded_backups(release: str) -> Any:
    """Return the recovery key of a release's backups, the name of its archive, and each backup of its VM."""
    return json.loads((GOLDEN / f"backups/{release}.json").read_text(encoding="utf-8"))


def unpack(folder: str, release: str, directory: Path) -> None:
    """Unpack the archive of a release from ``data`` or ``backups``."""
    with tarfile.open(GOLDEN / folder / f"{release}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.4 has added it
        archive.extractall(directory)


def unpack_node(release: str, root: Path) -> None:
    """Unpack the data directory of a release below another root."""
    unpack("data", release, root)
    host_file = root / "var/lib/girginosvm/fake-host.json"
    host_file.write_text(host_file.read_text().replace(str(recorded_root(release)), str(root)))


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
