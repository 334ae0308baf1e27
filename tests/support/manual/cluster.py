"""Nodes on fake hosts that get into the states which the lines of the manual need."""

from __future__ import annotations

import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from girginosvm import __version__
from girginosvm.features.access.auth.sign_in_settings import DEFAULT_SESSION_MS
from tests.integration.test_center_restore import rows
from tests.integration.test_replicas import lose_power, wait_until_in_sync
from tests.support import node_cluster
from tests.support.center_archives import recovery_key
from tests.support.lab.image_mirror import create_mirror
from tests.support.manual.shell import Shell
from tests.support.node_processes import Node, create_qcow2
from tests.support.ports import free_port
from tests.support.releases import Publisher, install_bundle
from tests.support.vm_pair import host_of

_PASSWORD = "correct horse battery"
_TOKEN = "ops-0123456789abcdef0123456789abcdef"
_ARCHIVE = "/var/backups/center-2026-05-18.tar.zst"
_IMAGES_MIB = {"tiny": 32, "almalinux-10": 64, "debian-12": 128}
# The variables of the manual, with the defaults that it names.
_VARIABLES = {
    "GIRGINOSVM_HA_VM_LIVE": "false",
    "GIRGINOSVM_STALE_AFTER": "20s",
    "GIRGINOSVM_HA_FLAP_THRESHOLD": "3",
    "GIRGINOSVM_HA_FLAP_COOLDOWN": "1h",
    "GIRGINOSVM_QUORUM_REQUIRED": "true",
    "GIRGINOSVM_HA_GLOBAL_MAX_PER_MIN": "10",
    "GIRGINOSVM_VDS_HUGEPAGE_AUTO_MIB": "65536",
    "GIRGINOSVM_VDS_NUMA_NODES_AUTO": "2",
    "GIRGINOSVM_VDS_DISK_IO": "auto",
    "GIRGINOSVM_NET_VHOST": "1",
    "GIRGINOSVM_NET_RX_QUEUE_SIZE": "1024",
    "GIRGINOSVM_TOKEN": _TOKEN,
    "GIRGINOSVM_ADVERTISE_PANEL_TOKEN": _TOKEN,
}


class ManualCluster:
    """It begins as the node ``node-a``. ``mirror`` is the URL at which the directory of ``publisher`` is served."""

    def __init__(self, stack: ExitStack, folder: Path, publisher: Publisher, mirror: str) -> None:
        images = {name: create_qcow2(folder / name, size) for name, size in _IMAGES_MIB.items()}
        self._settings = _VARIABLES | {
            "GIRGINOSVM_BIND": "127.0.0.1",
            "GIRGINOSVM_IMAGE_MIRROR": f"{mirror}/images",
            "GIRGINOSVM_IMAGE_TRUST_KEY": str(create_mirror(publisher.mirror / "images", images)),
            # The fake DRBD keeps its files there, and the paths of sockets have to be short.
            "TMPDIR": stack.enter_context(TemporaryDirectory(prefix="gvm-")),
        }
        self._start_node = stack.enter_context(node_cluster.run_nodes(folder))
        self._folder = folder
        self._new_hosts = {f"node-{letter}": self._start(f"node-{letter}") for letter in "abcd"}  # to save time later
        self._nodes: dict[str, Node] = {}
        self._first = self._take_host("node-a")
        install_bundle(publisher.bundle(__version__), self._first.root / "var/lib/girginosvm")
        publisher.bundle("99.0.0")
        publisher.write_list()
        self.output = ""  # of the last command
        self.shell, center = Shell(self._first.root, folder / "home"), f"127.0.0.1:{free_port()}"
        self.shell.variables |= {"ADMIN_PW": _PASSWORD, "TOKEN": _TOKEN}
        self.shell.placeholders = {
            "0.0.0.0:1997": center,
            "center.example.net:1997": center,
            "node-a.local:1996": f"127.0.0.1:{self._first.port}",
            "https://update.girginos.net": mirror,
            _ARCHIVE: f"{self._first.root}{_ARCHIVE}",
            "$PW": _PASSWORD,  # the manual has it between single quotes, where no shell replaces it
        }

    def _start(self, name: str) -> Node:
        (home := self._folder / name / "var/lib/girginosvm").mkdir(parents=True)
        (home / "fake-host.json").write_text('{"facts": {"acceleration": "kvm"}}')  # or `doctor` would warn
        return self._start_node(name, again=True, **self._settings)

    def _take_host(self, name: str) -> Node:
        self._nodes[name] = self._new_hosts.pop(name).ready()
        return self._nodes[name]

    def choose_vm(self, name: str) -> None:
        vm = self._first.wait_for(f"/v1/vms/{name}", lambda reply: reply["state"] == "running")["id"]
        # A DRBD resource is named by the ID of its VM.
        self.shell.placeholders |= dict.fromkeys(("<vm-id>", "<id>", "<resource>"), vm)

    def add_node(self, name: str) -> None:
        node_cluster.join(self._take_host(name), self._first, name)
        reported = (
            "SELECT 1 FROM node JOIN node_processor p ON p.node = node.id JOIN node_capability c ON c.node = node.id "
            f"JOIN pool_found f ON f.node = node.id WHERE name = '{name}'"
        )
        self._first.wait_until(lambda: rows(self._first, reported), f"the reports of {name}")

    def go_to_new_host(self, name: str) -> None:
        """Continue on a host that is in no cluster, with a join token."""
        self.shell.root = self._take_host(name).root
        self.shell.placeholders["ops-xxxxxxxx"] = node_cluster.create_join_token(self._first)

    def go_to(self, name: str) -> None:
        self.shell.root = self._nodes[name].root

    def wait_for_voters(self, count: str) -> None:
        for node in self._nodes.values():
            node_cluster.wait_for_voters(node, int(count))

    def fail_host(self, name: str) -> None:
        """Let the host of the chosen VM lose its power."""
        vm = self.shell.placeholders["<vm-id>"]
        wait_until_in_sync(self._first, vm)
        lose_power(self._nodes.pop(name), vm)
        self._first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["heard"] is False)

    def lose_quorum(self, name: str) -> None:
        self._nodes.pop(name).stop()
        self._first.wait_for("/v1/membership", lambda reply: not reply["leader"])

    def finish_restore(self, *lost: str) -> None:
        """Do what follows a restore when the other hosts do not return."""
        self._first.ready().wait_for("/v1/vms", lambda reply: len(reply["items"]) == 2)
        for command in (*(f"membership remove {name} --lost --yes" for name in lost), "cluster restored --confirm"):
            result = self.shell.run_in_script(f"girginosvm {command}")
            assert result.code == 0, result.output
        self._first.wait_for("/v1/centers", lambda reply: [row["state"] for row in reply["items"]] == ["serving"])

    def confirm_recovery_key(self) -> None:
        result = self.shell.run_in_script(f"girginosvm backup key confirm --key {recovery_key(self._first)}")
        assert result.code == 0, result.output

    def connect_gateway(self, address: str, mac: str) -> None:
        with host_of(self._first).edit("neighbours") as neighbours:
            neighbours[address] = [mac]

    def use_session_near_its_end(self) -> None:
        """Take the token that the last command has printed, and leave its session four minutes.

        The time of the log cannot jump, so the session is made older in the database of each node."""
        self.shell.variables["TOKEN"] = self.output.strip()
        for node in self._nodes.values():
            node.call("GET", "/v1/tokens?fresh=1")
            with closing(sqlite3.connect(node.root / "var/lib/girginosvm/db/state.db")) as db, db:
                db.execute("UPDATE session SET expires_at_ms = expires_at_ms - ?", (DEFAULT_SESSION_MS - 240_000,))

    def use_api_token(self) -> None:
        self.shell.variables["TOKEN"] = _TOKEN
