"""The host of a source of imports: a real OpenSSH server in mount and pid namespaces of its own.

qemu-nbd, BusyBox and virsh are real; virsh talks to libvirt's test driver. qm, pvesm, PVE::Storage and vim-cmd are
stand-ins, which know only commands that read.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Self
from unittest import mock

from girginosvm.core.converter.addresses import parse_source
from girginosvm.core.converter.remote_jobs import RemoteSource
from girginosvm.daemon.installation import ssh
from tests.support.lab.namespaces import wait_until
from tests.support.ports import free_port

UUID = "5e1f0c52-7a3b-4c1d-9e2f-0123456789ab"
MAC = "bc:24:11:aa:bb:01"

_STAND_INS = {
    "qm": """[ "$1" = status ] && [ -f "/etc/pve/qemu-server/$2.conf" ] || exit 2
if [ -e "$state/running" ] && [ ! -e "$state/off/$2" ]; then echo 'status: running'; else echo 'status: stopped'; fi""",
    # As the real one, it does not look whether the volume exists. A linked clone is BASE/BASE-FILE/ID/FILE.
    "pvesm": """[ "$1" = path ] || exit 255
case $2 in
local:*/*/*/*) printf '%s\\n' "$state/images/${2#local:*/*/}" ;;
local:*/*) printf '%s\\n' "$state/images/${2#local:}" ;;
lvm:*) echo "/dev/shm/vg/${2#lvm:}" ;;
*) echo "storage '${2%%:*}' does not exist" >&2; exit 255 ;;
esac""",
    "vim-cmd": """case $* in
vmsvc/getallvms) echo 'Vmid   Name   File   Guest OS   Version   Annotation'; cat "$state/registered" ;;
'vmsvc/power.getstate 7') echo 'Retrieved runtime info'
    if [ -e "$state/running" ]; then echo 'Powered on'; else echo 'Powered off'; fi ;;
*) exit 1 ;;
esac""",
    "virsh": """[ "$1 $2 $3" = '--readonly --connect qemu:///system' ] || exit 1
shift 3
if [ -e "$state/running" ]; then file=running; else file=off; fi
exec /usr/bin/virsh --readonly --connect "test://$state/$file.xml" "$@" """,
    "dd": """case $1 in *-flat.vmdk) if [ -e "$state/locked" ]; then
    echo "dd: can't open '${1#if=}': Device or resource busy" >&2; exit 1
fi ;; esac
PATH=${PATH#*:}
exec dd "$@" """,
}
_PVE_STORAGE = """package PVE::Storage;
sub PVE::Cluster::cfs_update {}
sub config { {} }
sub name { $_[1][0] =~ s/^lvm://r }
sub activate_volumes { my $n = &name; link "$ENV{state}/inactive/$n", "$ENV{state}/vg/$n" or die "no such volume\\n" }
sub deactivate_volumes { unlink "$ENV{state}/vg/" . &name }
1;
"""
# A root of its own has the folders of this system, other accounts, /etc/pve and /vmfs.
_START = """cd "$1"
mount -t tmpfs -o mode=755 tmpfs root
for name in bin sbin lib lib64 usr var dev proc sys tmp "$2"; do
    if [ -e "/$name" ] && [ ! -e "root/$name" ]; then mkdir "root/$name"; mount --rbind "/$name" "root/$name"; fi
done
mkdir -p root/etc root/run/sshd
mount -t overlay -o "lowerdir=$1/etc:/etc" overlay root/etc
mount -t tmpfs -o mode=755 tmpfs root/dev/shm
mkdir -p "root$1"
mount --bind "$1" "root$1"
ln -s "$1/state/vg" root/dev/shm/vg
ln -s "$1/state/vmfs" root/vmfs
exec chroot root /usr/sbin/sshd -D -e -f "$1/sshd_config"
"""


def run(*argv: str | Path) -> str:
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@contextlib.contextmanager
def loopback_allowed() -> Iterator[None]:
    """Let the jobs of this process connect to 127.0.0.1, and to nothing else."""

    async def resolve(address: str, port: int) -> ssh.Target:
        assert address == "127.0.0.1"
        return ssh.Target(address, address, port)

    with mock.patch.object(ssh, "resolve", resolve):
        yield


class SourceHost:
    """``enter`` is a command that enters the network namespace with ``address``.

    root signs in with a key, or with the password. ada may use sudo, and ben may not. As on ESXi, passwords are
    accepted only as keyboard-interactive, and there is no Ed25519 host key.
    """

    def __init__(self, folder: Path, *, address: str = "127.0.0.1", enter: Sequence[str] = ()) -> None:
        self.folder, self.address, self.port, self._enter = folder, address, free_port(), enter
        self.state, self.key_file = folder / "state", folder / "key"
        self.password = secrets.token_hex(8)
        (folder / "root").mkdir(parents=True)
        for name in ("key", "host_key"):
            run("ssh-keygen", "-q", "-t", "ecdsa", "-N", "", "-f", folder / name)
        self.fingerprint = run("ssh-keygen", "-lf", folder / "host_key.pub").split()[1]
        self._configure()
        self.reset()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        log = self.folder / "sshd.log"
        unshare = ("setpriv", "--pdeathsig=KILL", "unshare", "--pid", "--mount-proc", "--kill-child")
        command = (*self._enter, *unshare, "sh", "-ec", _START, "sh", self.folder, self.folder.parts[1])
        with log.open("w") as errors:
            self._server = subprocess.Popen(command, stderr=errors, start_new_session=True)
        wait_until(lambda: "listening" in log.read_text() or self._server.poll() is not None, 30, "sshd")
        assert self._server.poll() is None, log.read_text()

    def stop(self) -> None:
        """End the server with all its connections and programs."""
        if self._server.poll() is None:
            os.killpg(self._server.pid, signal.SIGKILL)
            self._server.wait()

    def reset(self) -> None:
        """Forget all VMs and replaced programs."""
        shutil.rmtree(self.state, ignore_errors=True)
        for name in ("pve/nodes/pve1/qemu-server", "vmfs/volumes/5f3a-01/web", "vg", "inactive", "busybox"):
            (self.state / name).mkdir(parents=True)
        (self.state / "pve/qemu-server").symlink_to("nodes/pve1/qemu-server")
        (self.state / "pve/lxc").symlink_to("nodes/pve1/lxc")
        (self.state / "vmfs/volumes/data store").symlink_to("5f3a-01")
        self.write("registered", "")
        self.write("PVE/Storage.pm", _PVE_STORAGE)
        self.write(".bashrc", "echo Welcome")
        for name, text in _STAND_INS.items():
            self.set_program(name, text)

    def write(self, name: str, text: str, encoding: str = "utf-8") -> Path:
        file = self.state / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding=encoding)
        return file

    def set_program(self, name: str, script: str) -> None:
        self.write(f"bin/{name}", f"#!/bin/sh\n{script}\n").chmod(0o755)

    def use_busybox(self) -> None:
        """Take Python away, and replace the shell and the basic programs."""
        run("busybox", "--install", "-s", self.state / "busybox")
        for name in ("python", "python3"):
            self.set_program(name, "exit 127")

    def set_running(self, is_running: bool) -> None:
        for name in ("running", "locked"):
            if is_running:
                self.write(name, "")
            else:
                (self.state / name).unlink(missing_ok=True)

    def run(self, command: str) -> str:
        """Run a command as root on this host."""
        known = self.write("known_hosts", f"* {(self.folder / 'host_key.pub').read_text()}")
        options = ("-Fnone", f"-oUserKnownHostsFile={known}", "-oIdentityAgent=none", f"-i{self.key_file}")
        return run(*self._enter, "ssh", "-n", *options, f"-p{self.port}", f"root@{self.address}", command)

    def url(self, scheme: str, path: object) -> str:
        return f"{scheme}://{self.address}:{self.port}/{path}"

    def source(self, url: str) -> RemoteSource:
        return RemoteSource(address=parse_source(url), host_key=self.fingerprint, private_key=self.key_file.read_text())

    def add_proxmox_vm(self, vmid: int, *disks: Path, config: str = "", name: str = "web") -> str:
        """The disks, which end in .raw or .qcow2, become virtio0 and so on. ``config`` overrides other lines."""
        lines = [f"name: {name}", "memory: 128", "ostype: l26", f"smbios1: uuid={UUID}"]
        lines.append(f"net0: virtio={MAC.upper()},bridge=vmbr0,firewall=1")
        for index, disk in enumerate(disks):
            link = self.state / f"images/{vmid}/vm-{vmid}-disk-{index}{disk.suffix}"
            link.parent.mkdir(parents=True, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(disk)
            lines.append(f"virtio{index}: local:{vmid}/{link.name},iothread=1")
        self.write(f"pve/qemu-server/{vmid}.conf", "\n".join((*lines, config, "")))
        return self.url("proxmox", vmid)

    def add_numbered_vm(self, vmid: int, *disks: Path, config: str = "", bridge: str = "vmbr0") -> None:
        """A VM of Proxmox whose name and MAC address follow from its ID. The file off/ID shuts it down alone."""
        nic = f"net0: virtio=BC:24:11:00:{vmid >> 8:02X}:{vmid % 256:02X},bridge={bridge}"
        self.add_proxmox_vm(vmid, *disks, config=f"{nic}\n{config}", name=f"vm{vmid}")

    def add_esxi_vm(self, disk: Path, *, config: str = "", descriptor: str = "", encoding: str = "UTF-8") -> str:
        """The raw disk becomes the flat extent of scsi0:0."""
        stem = "vmfs/volumes/5f3a-01/web/web"
        (self.state / f"{stem}-flat.vmdk").symlink_to(disk)
        descriptor = descriptor or f'createType="vmfs"\n\nRW {disk.stat().st_size // 512} VMFS "web-flat.vmdk"'
        self.write(f"{stem}.vmdk", f"# Disk DescriptorFile\nversion=1\nparentCID=ffffffff\n{descriptor}\n")
        settings = {
            ".encoding": encoding,
            "displayName": "web",
            "memSize": 128,
            "scsi0.present": "TRUE",
            "scsi0:0.present": "TRUE",
            "scsi0:0.fileName": "web.vmdk",
            "ethernet0.present": "TRUE",
            "ethernet0.networkName": "VM Network",
            "ethernet0.generatedAddress": MAC,
        }
        self.write(f"{stem}.vmx", "".join(f'{key} = "{value}"\n' for key, value in settings.items()) + config, encoding)
        self.write("registered", "7      web [old]   [data store] web/web.vmx   otherGuest   vmx-19   \n")
        return self.url("esxi", f"{stem}.vmx")

    def add_libvirt_vm(self, devices: str, *, name: str = "web", more: str = "", pools: str = "") -> str:
        """``devices``, ``more`` and ``pools`` are XML."""
        for file, state in (("running", 1), ("off", 5)):
            self.write(
                f"{file}.xml",
                f"""<node><domain type='test' xmlns:test='http://libvirt.org/schemas/domain/test/1.0'>
                <name>{name}</name><uuid>{UUID}</uuid><memory unit='MiB'>128</memory><vcpu current='2'>4</vcpu>
                <os><type>hvm</type></os><devices>{devices}</devices>{more}
                <test:runstate>{state}</test:runstate></domain>{pools}</node>""",
            )
        return self.url("libvirt", name)

    def _configure(self) -> None:
        hashed, state = run("openssl", "passwd", "-6", self.password), self.state
        users = {"root": 0, "sshd": 60000, "ada": 60001, "ben": 60002}
        pam = "auth required pam_unix.so nodelay\naccount required pam_permit.so\nsession required pam_permit.so\n"
        path = f"{state}/bin:{state}/busybox:/usr/bin:/bin"
        files = {
            "etc/passwd": "".join(f"{name}:x:{uid}:{uid}::{state}:/bin/bash\n" for name, uid in users.items()),
            "etc/shadow": "".join(f"{name}:{hashed}:20000::::::\n" for name in users),
            "etc/pam.d/sshd": pam,
            "etc/pam.d/sudo": pam,
            "etc/sudoers": f'Defaults !fqdn, env_keep+=state, secure_path="{path}"\nada ALL=(ALL) ALL\n',
            "sshd_config": f"""ListenAddress {self.address}:{self.port}
                HostKey {self.folder}/host_key
                AuthorizedKeysFile {self.key_file}.pub
                PidFile none
                StrictModes no
                PermitRootLogin yes
                PasswordAuthentication no
                KbdInteractiveAuthentication yes
                UsePAM yes
                SetEnv PATH={path} state={state} PERL5LIB={state}
                """,
        }
        (self.folder / "etc/pam.d").mkdir(parents=True)
        (self.folder / "etc/pve").symlink_to(state / "pve")
        for name, text in files.items():
            (self.folder / name).write_text(text)
