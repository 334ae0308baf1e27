"""Three hosts with systemd and real DRBD, installed from a bundle of an earlier release, or from a deb of this one.

Each bundle has the RPM spec, units, installer and update.sh of its own release. Two things stand in for others:

* The program in the RPM is not compiled. It is a script that runs the release's source with the libraries of the tests.
* As for a ``SplitNode``, DRBD is in an emulated host, and QEMU reaches it by NBD. The drivers of both releases run
  there all the time, on the same files, and an agent calls that of its own release.
"""

from __future__ import annotations

import compileall
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from girginosvm import __version__
from tests.support.lab.drbd_nodes import DrbdNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.kernel_host import KernelHost
from tests.support.lab.remote_drbd_release import NUMBER_OFFSET
from tests.support.lab.remote_replicas import start_service
from tests.support.lab.update_cluster import UpdateCluster, api
from tests.support.lab.update_lab import NEW, OLD, RealPublisher, UpdateHost, program_of
from tests.support.node_processes import REPO
from tests.support.old_release import Release, unpack_source

_PROGRAM: Final = """#!/bin/sh
export PYTHONPATH=/opt/{source} PYTHONDONTWRITEBYTECODE=1
[ "$*" != agent ] || exec /opt/environment/bin/python -m tests.support.lab.remote_drbd_release agent --root /
exec /opt/environment/bin/python -m girginosvm "$@"
"""
_BEFORE_BOOT: Final = """
mkdir -p opt/previous
mount -o bind,ro '{source}' opt/previous
printf '[keyfile]\\nunmanaged-devices=interface-name:disks0\\n' >etc/NetworkManager/conf.d/disks.conf
"""


class ReleasePublisher(RealPublisher):
    """Has the bundles of an earlier release, whose files are in ``source``, and of this checkout."""

    def __init__(self, folder: Path, release: Release) -> None:
        self._release, self.oldest = release, release.version
        super().__init__(folder)

    def _publish_all(self) -> None:
        self.source = self.mirror.with_name("source")
        unpack_source(self._release, self.source, "packaging", "integrations", "requirements", "pyproject.toml")
        shutil.copytree(REPO / "assets/web/vendor", self.source / "assets/web/vendor")
        for name in ("replica_service.py", "nbd_server.py"):  # other ports, to run beside those of this checkout
            file = self.source / "tests/support/lab" / name
            file.write_text(file.read_text().replace("\nPORT = ", "\nPORT = 100 + "))
        for source in (self.source, REPO):  # the hosts cannot write there
            compileall.compile_dir(source / "girginosvm", quiet=1)
        date = str(int((self.source / "pyproject.toml").stat().st_mtime))  # that of the commit
        self._publish(self.oldest, _PROGRAM.format(source="previous"), self.source, SOURCE_DATE_EPOCH=date)
        self.packages["deb"] = {}  # the earlier release has to accept a bundle with both packages
        self._publish(__version__, _PROGRAM.format(source="checkout"))


class DebPublisher(RealPublisher):
    """No earlier release has a deb. So this has the bundles of this checkout, and of a later release made from it."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, ["deb"])

    def _publish_all(self) -> None:
        compileall.compile_dir(REPO / "girginosvm", quiet=1)
        self._publish(OLD, _PROGRAM.format(source="checkout"))
        self._publish(NEW, program_of(NEW).replace("exec ", '[ "$*" != agent ] || set -- agent --root /\nexec '))


class InstalledNode(DrbdNode):
    """A host with systemd, and the emulated host that has its DRBD. ``source`` has the oldest release."""

    host: UpdateHost
    root = Path("/")

    def __init__(self, host: UpdateHost, kernel: KernelHost, source: Path) -> None:
        self.host, self.kernel, self.source = host, kernel, source
        if source != REPO:
            host.last_step = _BEFORE_BOOT.format(source=source)

    def start_drbd(self) -> None:
        """Boot the emulated host with both drivers, and connect the running host with it."""
        self.kernel.start()
        for source in dict.fromkeys((self.source, REPO)):
            start_service(self.kernel, self.kernel.replication_address, source)
        self._connect_kernel()

    def upload_image(self, name: str, image: Path) -> None:
        shutil.copy(image, self.host.files / "root")
        super().upload_image(name, Path("/root", image.name))


class ReleasedCluster(KernelCluster):
    """The hosts of the ``UpdateCluster`` in ``installed`` with DRBD. ``api`` is that of the center.

    With the RPM all three run VMs. With the deb, h3 is a witness.
    """

    def __init__(self, publisher: ReleasePublisher | DebPublisher) -> None:
        super().__init__(node_count=0)
        if isinstance(publisher, ReleasePublisher):
            self.installed, source = UpdateCluster(publisher, switch=self.switch), publisher.source
        else:
            self.installed = UpdateCluster(publisher, ("deb", "deb", "deb"), switch=self.switch, has_witness=True)
            source = REPO
        for number, host in enumerate(self.installed.hosts, NUMBER_OFFSET + 1):
            if host is not self.installed.witness:
                kernel = KernelHost(self._state / host.name, self.switch, f"h{number}", memory_mib=384)
                self.nodes[host.name] = InstalledNode(host, kernel, source)

    def stop(self) -> None:
        if self.installed.witness is not None:
            self.installed.witness.stop()
        super().stop()

    def start(self) -> None:
        self.switch.start()
        for host in self.installed.hosts:
            host.start()  # not in a thread, with which it would end
        with ThreadPoolExecutor() as threads:
            list(threads.map(InstalledNode.start_drbd, self.nodes.values()))
        self.installed.install()
        self.api = api(self.installed.center)
