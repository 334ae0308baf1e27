"""The smallest real Ceph: one monitor, one OSD and a manager, with cephx, on the switch of a lab or on loopback."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import shlex
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from girginosvm.core.storage.shared import CephSettings, SharedPoolSpec, rbd_pool_path
from girginosvm.hypervisor.shared_storage.ceph.librados import Cluster
from tests.support.host_logs import HostLogs, files
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import Startable, call_in_namespace, enter_namespace, run_command, wait_until

ADDRESS, POOL, USER = "10.77.0.250", "vms", "gvm"
MONITOR_RIGHTS = 'profile rbd, allow command "osd blocklist" with blocklistop=rm'
_NAMES = {"mon": "a", "osd": "0", "mgr": "x"}
_RIGHTS = {
    "mon.": {"mon": "allow *"},
    "client.admin": {"mon": "allow *", "osd": "allow *", "mgr": "allow *"},
    "osd.0": {"mon": "allow profile osd", "osd": "allow *", "mgr": "allow profile osd"},
    "mgr.x": {"mon": "allow profile mgr", "osd": "allow *"},
    f"client.{USER}": {"mon": MONITOR_RIGHTS, "osd": f"profile rbd pool={POOL}"},
}
_CONFIG = """[global]
fsid = {fsid}
mon host = v2:{monitor}
public addr = {address}
ms bind msgr1 = false
run dir = {state}
keyring = {state}/keyring
log file = {state}/$name.log
mon cluster log file = {state}/cluster.log
crash dir = {state}
mon data = {state}/mon
osd data = {state}/osd$id
mgr data = {state}
mgr initial modules =
mgr module path = {state}/no-modules
mgr stats period = 1
mgr tick period = 1
mon data avail crit = 0
mon data avail warn = 0
mon warn on pool no redundancy = false
auth allow insecure global id reclaim = false
osd pool default size = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
osd crush update on start = false
osd class update on start = false
osd objectstore = {store}
osd op queue = wpq
osd class dir = /usr/lib/x86_64-linux-gnu/rados-classes
memstore device bytes = 68719476736
bluestore block size = 68719476736
mon debug no require bluestore for ec overwrites = true
auth cluster required = {auth}
auth service required = {auth}
"""


def new_key(kind: int = 1) -> str:
    """A key of cephx: its type, time and length, and its secret. The type 1 is aes, and 2 is aes256k."""
    return base64.b64encode(struct.pack("<HIIH", kind, int(time.time()), 0, 16 * kind) + os.urandom(16 * kind)).decode()


class Ceph(Startable):
    """Ceph with the pool ``vms`` and the user ``gvm``. Its processes end with the switch.

    Ceph's default for ``propose_interval_s`` is 1. Without a ``manager``, it tells no capacity. With the default
    ``store``, data is in memory.
    """

    def __init__(
        self,
        switch: Switch | None = None,
        *,
        manager: bool = True,
        propose_interval_s: float = 0.05,
        store: str = "memstore",
        has_cephx: bool = True,
    ) -> None:
        self._auth = "cephx" if has_cephx else "none"
        self._switch, self._has_manager, self._interval, self._store = switch, manager, propose_interval_s, store
        self.state = Path(tempfile.mkdtemp(prefix="gvm-ceph-", dir=switch.state if switch else "/var/tmp"))
        self.address = ADDRESS if switch else "127.0.0.1"
        self.monitor = f"{self.address}:{3300 if switch else _free_port()}"
        self.fsid = str(uuid.uuid4())
        self._keys = {name: new_key() for name in _RIGHTS}
        self.key, self.key_file = self._keys[f"client.{USER}"], self.state / "key"
        self._config = self.state / "ceph.conf"
        self._daemons: dict[str, subprocess.Popen[bytes]] = {}
        self._admin: Cluster | None = None
        self._logs = HostLogs("ceph", files(self.state, "*.log", "output"))

    def start(self) -> None:
        self._logs.register()
        self._write_files()
        if self._switch:
            self._run("ip", "address", "replace", f"{ADDRESS}/24", "dev", "mgmt")
            self._run("ip", "link", "set", "mgmt", "address", "02:00:00:00:00:fa")  # or it would change with its ports
        osd, new = str(uuid.uuid4()), ("-c", str(self._config), "--mkfs")
        self._run("ceph-mon", *new, "-i", "a", "--public-addrv", f"v2:{self.monitor}")
        self._spawn("mon")
        self._run("ceph-osd", *new, "-i", "0", "--osd-uuid", osd, "--no-mon-config")
        self._admin = self.client("admin")
        self.set_propose_interval(self._interval)
        if self._has_manager:
            # The manager tells the capacity without its modules, which would take most of the time of a start.
            self.command("health mute", code="MGR_MODULE_ERROR", sticky=True)
            self._spawn("mgr")
        self.command("osd new", uuid=osd)
        self._spawn("osd")
        self.command("osd crush add", id=0, weight=1.0, args=["root=default", "host=lab"])
        self.command("osd pool create", pool=POOL, pg_num=4)
        self.command("osd pool application enable", pool=POOL, app="rbd")
        self._admin.open_pool(POOL)
        self._admin.read("anything")  # this waits until the OSD serves the pool
        if self._has_manager:
            wait_until(lambda: any(p["stats"]["max_avail"] for p in self.command("df")["pools"]), 120, "the manager")

    def stop(self) -> None:
        if self._admin is not None:
            self._admin.close()
            self._admin = None
        for kind, process in self._daemons.items():
            if process.poll() is None:
                with contextlib.suppress(OSError, ValueError):
                    os.kill(self._pid(kind), signal.SIGKILL)
                process.send_signal(signal.SIGCONT)
            process.wait()
        self._daemons.clear()
        self._logs.release()
        shutil.rmtree(self.state, ignore_errors=True)

    def spec(self, name: str = "ceph", node: str = "n1") -> SharedPoolSpec:
        """What the driver needs to connect."""
        settings = CephSettings(monitors=(self.monitor,), pool=POOL, user=USER)
        return SharedPoolSpec(path=rbd_pool_path(name), settings=settings, node=node, key=self.key)

    def options(self) -> tuple[str, ...]:
        """The options of ``storage pool create``."""
        place = ("--ceph-monitors", self.monitor, "--ceph-pool", POOL)
        return (*place, "--ceph-user", USER, "--key-file", str(self.key_file))

    def client(self, user: str = USER) -> Cluster:
        """A new connection, which the caller closes. Its threads are in the network of Ceph."""

        def connect() -> Cluster:
            limits = dict.fromkeys(("client_mount_timeout", "rados_mon_op_timeout", "rados_osd_op_timeout"), "120")
            return Cluster(user, {"mon_host": self.monitor, "key": self._keys[f"client.{user}"], **limits})

        return call_in_namespace(self._network(), connect) if self._switch else connect()

    @property
    def admin(self) -> Cluster:
        """A connection with all rights, which has the pool open."""
        assert self._admin is not None
        return self._admin

    def command(self, prefix: str, **arguments: Any) -> Any:
        """Send a command to the monitor as the administrator."""
        return self.admin.command(prefix, **arguments)

    def set_propose_interval(self, seconds: float) -> None:
        """Set how often the monitor commits, with the command that the manual suggests."""
        self.command("config set", who="mon", name="paxos_propose_interval", value=str(seconds))

    def add_user(self, name: str, *, mon: str = MONITOR_RIGHTS, osd: str = f"profile rbd pool={POOL}") -> str:
        """Create a user, and return its key."""
        return self.command("auth get-or-create", entity=f"client.{name}", caps=["mon", mon, "osd", osd])[0]["key"]

    def add_pool(self, name: str, **options: Any) -> None:
        """Create a further pool for RBD, and wait until it answers."""
        self.command("osd pool create", pool=name, pg_num=1, **options)
        self.command("osd pool application enable", pool=name, app="rbd")
        self.admin.wait_for_newest_map()
        with self.admin.in_pool(name) as client:
            client.read("anything")

    def add_osd(self) -> None:
        """Start a further OSD, as erasure coding needs."""
        number, osd = len(self.command("osd ls")), str(uuid.uuid4())
        name = f"osd.{number}"
        (self.state / f"osd{number}").mkdir()
        self.command("osd new", uuid=osd)
        caps = [word for pair in _RIGHTS["osd.0"].items() for word in pair]
        key = self.command("auth get-or-create", entity=name, caps=caps)[0]["key"]
        with (self.state / "keyring").open("a") as keyring:
            keyring.write(f"[{name}]\nkey = {key}\n")
        new = ("-c", str(self._config), "--mkfs", "--no-mon-config")
        self._run("ceph-osd", *new, "-i", str(number), "--osd-uuid", osd)
        self._spawn(name)
        self.command("osd crush add", id=number, weight=1.0, args=["root=default", "host=lab"])
        wait_until(lambda: self.command("osd stat")["num_up_osds"] > number, 120, name)

    def run_as_admin(self, line: str) -> str:
        """Run a line with ``ceph`` or ``rbd`` in Ceph's directory, as an administrator would. Returns its output."""
        program, *words = shlex.split(line)
        argv = self._inside("env", "-C", str(self.state), program, "-c", str(self._config), *words)
        return run_command(argv, True, 120).stdout

    def blocklist(self) -> dict[str, str]:
        """The end of each entry, by address."""
        return {entry["addr"]: entry["until"] for entry in self.command("osd blocklist ls")}

    @contextlib.contextmanager
    def stopped(self, *kinds: str) -> Iterator[None]:
        """Let ``mon``, ``osd`` or both stand still."""
        for kind in kinds:
            os.kill(self._pid(kind), signal.SIGSTOP)
        try:
            yield
        finally:
            for kind in kinds:
                os.kill(self._pid(kind), signal.SIGCONT)
                self._daemons[kind].send_signal(signal.SIGCONT)  # nsenter has stopped with its child

    def _write_files(self) -> None:
        (self.state / "osd0").mkdir()
        (self.state / "no-modules").mkdir()
        place = {"monitor": self.monitor, "address": self.address, "state": self.state}
        self._config.write_text(_CONFIG.format(fsid=self.fsid, store=self._store, auth=self._auth, **place))
        self.key_file.write_text(self.key + "\n")
        with (self.state / "keyring").open("w") as keyring:
            for name, rights in _RIGHTS.items():
                keyring.write(f"[{name}]\nkey = {self._keys[name]}\n")
                keyring.writelines(f"caps {daemon} = {json.dumps(text)}\n" for daemon, text in rights.items())

    def _network(self) -> str:
        assert self._switch is not None
        return f"/proc/{self._switch.pids()[0]}/ns/net"

    def _inside(self, *argv: str) -> list[str]:
        return self._switch.command_inside(*argv) if self._switch else ["setpriv", "--pdeathsig", "KILL", *argv]

    def _run(self, *argv: str) -> None:
        run_command(self._inside(*argv), True, 120)

    def _spawn(self, kind: str) -> None:
        program, _, name = kind.partition(".")
        argv = self._inside(f"ceph-{program}", "-f", "-c", str(self._config), "-i", name or _NAMES[kind])
        with (self.state / "output").open("ab") as log:
            self._daemons[kind] = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env={"PATH": "/usr/sbin:/usr/bin"},
                start_new_session=True,
            )

    def _pid(self, kind: str) -> int:
        outer = self._daemons[kind].pid
        return int(Path(f"/proc/{outer}/task/{outer}/children").read_text()) if self._switch else outer


@contextlib.contextmanager
def in_network_of(pid: int) -> Iterator[None]:
    """Let this thread, and the programs that drivers start from it, use the network of a host of the lab."""
    original = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        enter_namespace(f"/proc/{pid}/ns/net")
        yield
    finally:
        enter_namespace(f"/proc/self/fd/{original}")
        os.close(original)


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]
