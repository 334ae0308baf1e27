"""Linux's NFS server in a host with a kernel, since the kernel of the machine that runs the tests may have no NFS."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from tests.support.lab.kernel_host import KernelHost
from tests.support.lab.namespaces import wait_until

LEASE_S = 15
_START = """
modprobe nfsd
mkdir -p /srv/nfs /run/rpc_pipefs /var/lib/nfs/nfsdcld
mke2fs -q -t ext4 -E nodiscard -J size=4 /dev/vdb 4G
mount /dev/vdb /srv/nfs
cd /srv/nfs
mkdir vms read-only squashed open small
chmod 777 open
mount -t tmpfs -o size=1m,mode=755 small small
mount -t nfsd nfsd /proc/fs/nfsd
mount -t rpc_pipefs sunrpc /run/rpc_pipefs
setsid -f nfsdcld -F -p /run/rpc_pipefs </dev/null >/dev/null 2>&1
printf '/srv/nfs%s 10.0.0.0/8(sync,no_subtree_check,%s)\\n' "" ro,fsid=0 /vms rw,no_root_squash,fsid=1 \\
    /read-only ro,no_root_squash,fsid=2 /squashed rw,fsid=3 /open rw,no_root_squash,fsid=4 \\
    /small rw,no_root_squash,fsid=5 >/etc/exports
for name in vms read-only squashed open; do mount --bind $name $name; done
exportfs -a
setsid -f rpc.mountd -F -N 3 </dev/null >/dev/null 2>&1
sleep 2
"""


class NfsServer:
    """It exports ``/vms``, ``/small`` with 1 MiB, and ``/read-only``, ``/squashed`` and ``/open`` with a fault each."""

    def __init__(self, host: KernelHost, *, lease_s: int = LEASE_S) -> None:
        self.host, self._lease_s = host, lease_s
        host.run("sh", "-ec", _START, timeout=300)
        self._start(2)

    def restart(self, *, newest_minor: int = 2) -> None:
        """Start the service again, with NFS 4.0 up to this version."""
        self.host.run("rpc.nfsd", "0", timeout=200)
        self._start(newest_minor)

    def _start(self, newest_minor: int) -> None:
        versions = " ".join(f"{'-V' if minor <= newest_minor else '-N'} 4.{minor}" for minor in range(3))
        start = f"rpc.nfsd -N 3 {versions} --lease-time {self._lease_s} --grace-time 10 8"
        self.host.run(*start.split(), timeout=200)
        wait_until(lambda: "Y" in self.host.run("cat", "/proc/fs/nfsd/v4_end_grace").stdout, 120, "the end of grace")

    def files(self, directory: str = "vms") -> list[str]:
        """The names in a directory, as the server has them."""
        return sorted(self.host.run("ls", "-A", f"/srv/nfs/{directory}").stdout.split())

    @contextlib.contextmanager
    def silent_for(self, *addresses: str) -> Iterator[None]:
        """Drop all packets between the server and these clients."""
        rules = [f"pref 1 to {address} blackhole" for address in addresses]  # rp_filter then drops theirs
        self.host.run("ip", "-batch", "-", stdin="".join(f"rule add {rule}\n" for rule in rules))
        try:
            yield
        finally:
            self.host.run("ip", "-batch", "-", stdin="".join(f"rule del {rule}\n" for rule in rules))
