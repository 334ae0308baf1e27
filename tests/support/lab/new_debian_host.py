"""A virtual host that boots a new Debian 13 with its defaults: its kernel and initramfs, udev, AppArmor and ifupdown.

What the deb needs is installed already. The host has KVM, and no route out. Only limits of time differ from an
installed host: a setting, drop-ins and the kernel's command line lengthen them.
"""

from __future__ import annotations

import base64
import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from tests.support.lab.booted_host import BootedHost
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.kvm_host import AMD_PROCESSOR
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.lab.new_debian_system import BOOT_OPTIONS, new_debian, system_disk

TIMEOUT_S: Final = 900
_CURL: Final = ("curl", "-sS", "--fail-with-body", "--unix-socket", "/run/girginosvm/agent.sock")
_SLOW_READS: Final = 3
_SETTING: Final = "GIRGINOSVM_KVM_TEST_TIMEOUT=120"
_PATIENCE: Final = (
    f"[Service]\nWatchdogSec=0\nTimeoutStartSec=infinity\nRuntimeMaxSec=infinity\nEnvironment={_SETTING}\n"
)
# It runs in the first boot. The drop-ins in girginosvm-.service.d are for all services but the agent's.
_IDENTITY: Final = """
echo {name} >/etc/hostname
echo {name} >/proc/sys/kernel/hostname
echo '{address} {name}' >>/etc/hosts
printf 'auto %s\\niface %s inet static\\n    address %s/24\\n' eth0 eth0 {address} eth1 eth1 {replication_address} \\
    >/etc/network/interfaces.d/lab
cd /etc/systemd/system
mkdir girginosvm.service.d girginosvm-.service.d
printf '{patience}' | tee girginosvm.service.d/patience.conf >girginosvm-.service.d/patience.conf
"""
_COPY_IN: Final = """
mkdir -p /run/lab "$(dirname "$1")"
mount -t 9p -o ro,trans=virtio,msize=512000 lab /run/lab
cp -rT --preserve=mode /run/lab/copy "$1"
"""


class NewDebianHost(BootedHost):
    """Its system disk is /dev/nvme0n1, and its two empty disks are /dev/vda and /dev/vdb."""

    boot_timeout_s = TIMEOUT_S
    _has_grub = False

    def copy_in(self, source: Path, target: str) -> str:
        """Copy a file or the contents of a directory into the host. Returns ``target``."""
        copy = self.state / "shared/copy"
        (shutil.copytree if source.is_dir() else shutil.copy)(source, copy)
        try:
            self.run("unshare", "--mount", "sh", "-ec", _COPY_IN, "sh", target, timeout=TIMEOUT_S)
        finally:
            (shutil.rmtree if source.is_dir() else Path.unlink)(copy)
        return target

    def install_bundle(self, bundle: Path, *options: str) -> subprocess.CompletedProcess[str]:
        """Run the installer, which has to succeed."""
        file = self.copy_in(bundle, f"/root/{bundle.name}")
        return self.run("env", _SETTING, "bash", file, "--non-interactive", *options, timeout=2 * TIMEOUT_S)

    def install_package(self, package: Path, *others: Path) -> None:
        """Install the deb and other packages, and start the node. This saves the minutes of the installer's checks."""
        files = [self.copy_in(deb, f"/root/{deb.name}") for deb in (package, *others)]
        apt = ("apt-get", "--yes", "--no-install-recommends", "-o", "Dir::Etc::SourceList=/dev/null")
        self.run("env", "DEBIAN_FRONTEND=noninteractive", *apt, "install", *files, timeout=TIMEOUT_S)
        self.run("systemctl", "restart", "girginosvm-raft", "girginosvm", timeout=TIMEOUT_S)
        wait_until(self._takes_vms, TIMEOUT_S, "the first report of the node")

    def install_grub(self) -> None:
        """From its next start on, the host boots what GRUB chooses. Before, QEMU loads the first kernel itself."""
        self.run("sh", "-ec", "grub-install /dev/nvme0n1; update-grub; sync", timeout=TIMEOUT_S)
        self._has_grub = True

    def girginosvm(self, *arguments: str, check: bool = True, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run the command line. ``call`` is much quicker."""
        return self.run("env", _SETTING, "girginosvm", *arguments, check=check, stdin=stdin, timeout=TIMEOUT_S)

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Return an answer of the API. An error raises LabError. A read that was too slow is repeated, as it asks."""
        curl = [*_CURL, "-X", method]
        if body is not None:
            curl += ["--json", json.dumps(body)]
        for _ in range(_SLOW_READS if method == "GET" else 0):
            answer = self.run(*curl, f"http://node{path}", check=False, timeout=TIMEOUT_S)
            if not answer.returncode:
                return json.loads(answer.stdout)
            if '"code":"read-slow"' not in answer.stdout:
                raise LabError(f"{method} {path}: exit {answer.returncode}\n{answer.stdout}{answer.stderr}")
        return json.loads(self.run(*curl, f"http://node{path}", timeout=TIMEOUT_S).stdout or "null")

    def operate(self, method: str, path: str, body: Any = None) -> Any:
        """Start an operation, and wait until it has succeeded. Returns the answer to the request."""
        answer = self.call(method, path, body)
        operation: dict[str, Any] = {}

        def has_ended() -> bool:
            time.sleep(3)  # each start of curl takes the only processor from the node
            operation.update(self.call("GET", f"/v1/operations/{answer['operation']}"))
            return bool(operation["state"] != "running")

        wait_until(has_ended, TIMEOUT_S, f"the end of {method} {path}")
        if operation["state"] != "done":
            raise LabError(f"{method} {path} has not succeeded: {operation}\n" + "\n".join(self.denials()))
        return answer

    def upload_image(self, name: str, image: Path) -> None:
        """Add an image of this machine to the cluster."""
        file = self.copy_in(image, f"/root/{image.name}")
        data = ("-H", "Content-Type: application/octet-stream", "--data-binary", f"@{file}")
        self.run(*_CURL, *data, f"http://node/v1/images/upload/{name}", timeout=TIMEOUT_S)

    def denials(self) -> list[str]:
        """The lines of the journal, from all boots, in which AppArmor has denied something."""
        read = "journalctl --sync; journalctl --quiet --output=cat _TRANSPORT=kernel _TRANSPORT=audit"
        lines = self.run("sh", "-ec", read, timeout=TIMEOUT_S).stdout.splitlines()
        return [line for line in lines if 'apparmor="DENIED"' in line]

    def _takes_vms(self) -> bool:
        time.sleep(3)
        nodes, pools = (self.call("GET", f"/v1/{kind}")["items"] for kind in ("nodes", "pools"))
        return any(node["cpu_vendor"] for node in nodes) and any(pool["capacity_bytes"] for pool in pools)

    def _processor_options(self) -> tuple[str, ...]:
        return AMD_PROCESSOR

    def _system_drive(self) -> str:
        return f"file={self.state}/system.qcow2,format=qcow2"

    def _boot_options(self) -> tuple[str, ...]:
        addresses = {"address": self.address, "replication_address": self.replication_address}
        script = _IDENTITY.format(name=self.name, patience=_PATIENCE, **addresses)
        credential = f"io.systemd.credential.binary:lab.identity={base64.b64encode(script.encode()).decode()}"
        shared = f"local,path={self.state}/shared,mount_tag=lab,security_model=none,readonly=on"
        options = ("-smbios", f"type=11,value={credential}", "-virtfs", shared)
        if self._has_grub:
            return *options, "-global", "nvme.bootindex=1"  # or the BIOS would try an empty disk, and no other
        system = new_debian() / "system"
        kernel, initramfs = (str((system / name).resolve()) for name in ("vmlinuz", "initrd.img"))
        return *options, "-kernel", kernel, "-initrd", initramfs, "-append", f"root=LABEL=system ro {BOOT_OPTIONS}"

    def _create_disks(self) -> None:
        system = self.state / "system.qcow2"
        if system.exists():
            return
        (self.state / "shared").mkdir(parents=True)
        for name in ("data1", "data2"):
            with (self.state / f"{name}.raw").open("wb") as file:
                file.truncate(self._data_gib << 30)
        subprocess.run(
            ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", system_disk(), system], check=True
        )


@contextmanager
def new_debian_hosts(count: int = 1, *, memory_mib: int = 2560) -> Iterator[list[NewDebianHost]]:
    """Boot hosts on one switch. From 2816 MiB on, the BIOS cannot read the system disk, and so cannot start GRUB."""
    with KernelHosts(count, memory_mib=memory_mib, kind=NewDebianHost) as lab:
        yield [host for host in lab.hosts if isinstance(host, NewDebianHost)]
