"""Two new Debian hosts with our AppArmor rules and the drivers of this checkout, for ``apparmor_scenario.py``."""

from __future__ import annotations

import json
import shutil
import sys
import sysconfig
import tempfile
import time
import zipfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.storage.shared import SharedPoolSpec
from tests.support.lab.namespaces import LabError
from tests.support.lab.new_debian_host import NewDebianHost
from tests.support.node_processes import REPO

_LIBRARIES: Final = ("libvirt.py", "libvirt_qemu.py", "libvirtmod*.so", "msgspec", "apsw", "typing_extensions.py")
_SCENARIO: Final = "apparmor_scenario"
_PYTHON: Final = ("env", "PYTHONPATH=/opt/drivers:/opt/drivers/source.zip", "/opt/drivers/python/bin/python3")
_TIMEOUT_S: Final = 900
_POLL_S: Final = 5
# A failed test keeps both files with the other logs of the host.
_BEGIN: Final = """
: >/run/features.log
{ "$@" >>/run/features.log 2>/run/scenario.log || touch /run/scenario.ended; } &
"""
_READ: Final = "cat /run/features.log; [ ! -e /run/scenario.ended ] || { cat /run/scenario.log >&2; exit 1; }"
_INSTALL: Final = """
cp -r /opt/drivers/apparmor/. /etc/apparmor.d
systemctl start libvirtd
"""
_SERVE_NFS: Final = """
mkdir -p /srv/vms
echo '/srv/vms 10.77.0.0/24(rw,sync,no_root_squash,no_subtree_check)' >/etc/exports
printf '[nfsd]\\ngrace-time=10\\nlease-time=90\\n' >/etc/nfs.conf.d/lab.conf
systemctl start nfs-server
"""


def install_drivers(*hosts: NewDebianHost) -> None:
    """Copy the rules, the compiled modules and the Python of this process in. It has to run in the target system."""
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor() as threads:
        folder = Path(work, "drivers")
        shutil.copytree(REPO / "packaging/apparmor", folder / "apparmor")
        shutil.copy(Path(__file__).with_name(f"{_SCENARIO}.py"), folder)
        _copy_python(folder / "python")
        for path in (path for name in _LIBRARIES for path in Path(sysconfig.get_path("platlib")).glob(name)):
            (shutil.copytree if path.is_dir() else shutil.copy)(path, folder / path.name)
        with zipfile.PyZipFile(folder / "source.zip", "w") as archive:
            archive.writepy(REPO / "girginosvm")

        def install(host: NewDebianHost) -> None:
            host.copy_in(folder, "/opt/drivers")
            host.run("sh", "-ec", _INSTALL, timeout=_TIMEOUT_S)

        list(threads.map(install, hosts))


def _copy_python(target: Path) -> None:
    """Copy the interpreter, its standard library, and the libraries that Debian lacks."""
    source, library = Path(sys.base_prefix), Path(sysconfig.get_path("stdlib"))
    unused = shutil.ignore_patterns("site-packages", "ensurepip", "idlelib", "pydoc_data", "tkinter", "config-*")
    shutil.copytree(library, target / "lib" / library.name, ignore=unused)
    (target / "bin").mkdir()
    for name in ("bin/python3", "lib/libexpat.so.1", "lib/libmpdec.so.4"):
        shutil.copy(source / name, target / name)


def serve_nfs(host: NewDebianHost) -> None:
    """Export /srv/vms."""
    host.run("sh", "-ec", _SERVE_NFS, timeout=_TIMEOUT_S)


class Scenario:
    """The features of one host, which run while the tests read the results of the earlier ones."""

    def __init__(self, host: NewDebianHost, features: Sequence[str]) -> None:
        self.host, self.features = host, features

    def begin(self, other: NewDebianHost, *, is_first: bool, moving_vm: str, ceph: SharedPoolSpec | None) -> None:
        addresses = {"own": self.host.address, "other": other.address}
        peers = msgspec.json.encode({**addresses, "is_first": is_first, "moving_vm": moving_vm, "ceph": ceph})
        self.host.run("sh", "-c", _BEGIN, "sh", *_PYTHON, "-m", _SCENARIO, peers.decode(), *self.features)

    def result(self, feature: str) -> dict[str, Any]:
        """Wait for the line of a feature."""
        count, end_s = 0, time.monotonic() + _TIMEOUT_S
        while time.monotonic() < end_s:
            read = self.host.run("sh", "-c", _READ, check=False, timeout=_TIMEOUT_S)
            results: list[dict[str, Any]] = [json.loads(line) for line in read.stdout.split("\n")[:-1]]
            for result in results:
                if result["feature"] == feature:
                    return result
            if read.returncode:
                raise LabError(f"the scenario has ended on {self.host.name}:\n{read.stderr}")
            if len(results) > count:
                count, end_s = len(results), time.monotonic() + _TIMEOUT_S
            time.sleep(_POLL_S)
        raise LabError(f"{self.features[count]} hangs on {self.host.name}")
