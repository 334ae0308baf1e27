"""All hosts and disks are lost. The commands of docs/backups/disaster-recovery.md bring cluster and guest back."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.backup_servers import Server, run_server
from tests.support.lab import port_forward
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import run_command, wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi
from tests.support.recovery_page import PageReader

pytestmark = pytest.mark.lab

_S3_ADDRESS = ("10.77.0.1", 9000)  # on the switch
_PASSWORD = "correct horse battery"


class Operator(PageReader):
    """Runs the examples of the page on a virtual host."""

    def __init__(self, node: LabNode, server: Server) -> None:
        places = {
            "AKIAEXAMPLE": server.fields()["access_key"],
            "https://s3.example.net": "http://{}:{} --insecure".format(*_S3_ADDRESS),
        }
        host = node.host
        super().__init__(
            host.root, host.state / "home", server.password, places, lambda argv: host.run(*argv, timeout=240).stdout
        )


@contextlib.contextmanager
def site(server: Server, *names: str) -> Iterator[LabCluster]:
    """New hosts on a new switch, from which the server can be reached. All their files are deleted at the end."""
    cluster = LabCluster(4)
    for unused in cluster.hosts.keys() - set(names):
        del cluster.hosts[unused], cluster.nodes[unused]
    with cluster, cluster.switch.new_socket(socket.AF_INET, socket.SOCK_STREAM) as listener:
        add_address = ("ip", "addr", "add", f"{_S3_ADDRESS[0]}/24", "dev", "mgmt")
        run_command(cluster.switch.command_inside(*add_address), True, 10)
        listener.bind(_S3_ADDRESS)
        listener.listen()
        argv = (sys.executable, "-I", port_forward.__file__, str(listener.fileno()), "127.0.0.1", str(server.port))
        with subprocess.Popen(argv, pass_fds=(listener.fileno(),)) as forwarder:
            try:
                for node in cluster.nodes.values():
                    node.write_settings({})
                yield cluster
            finally:
                forwarder.kill()


def start_nodes(cluster: LabCluster) -> None:
    for node in cluster.nodes.values():
        node.launch()
    for node in cluster.nodes.values():
        node.wait_ready()


def describe(node: LabNode) -> dict[str, Any]:
    """What has to be the same after the recovery."""

    def pick(rows: list[Any], *fields: str) -> list[Any]:
        return sorted([row[field] for field in fields] for row in rows)

    policy_fields = ("name", "destination", "all_vms", "center", "cron", "keep_daily", "keep_weekly", "enabled")
    return {
        "cluster": LocalApi(node.host.root).call("GET", "/v1/membership")["cluster"],
        "users": pick(node("user", "list"), "id", "email", "role"),
        "networks": pick(node("net", "list"), "id", "name", "bridge", "cidr", "gateway"),
        "policies": pick(node("backup", "policy", "list"), *policy_fields),
        "vms": pick(node("vm", "list"), "id", "name", "addresses", "memory_mb", "state"),
    }


def wait_for_policy(node: LabNode) -> None:
    policy = LocalApi(node.host.root).wait_for("/v1/backup-policies/nightly", lambda row: row["state"] != "running")
    assert (policy["last_result"], policy["remaining_vms"]) == ("done", 0)


def checksum_of(*command: str | Path, **options: Any) -> str:
    """Return the checksum of a program's output."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, **options) as process:
        assert process.stdout is not None
        checksum = hashlib.file_digest(process.stdout, "sha256").hexdigest()
    assert process.returncode == 0
    return checksum


def checksum_by_restic(server: Server, key: str, cluster: str, vm: str) -> str:
    """Return the checksum of the first disk in the VM's newest backup."""
    environment = {
        "PATH": os.environ["PATH"],
        "RESTIC_REPOSITORY": f"s3:http://127.0.0.1:{server.port}/backups/{cluster}/vm/{vm}",
        "RESTIC_PASSWORD": key.strip(),
        "AWS_ACCESS_KEY_ID": server.fields()["access_key"],
        "AWS_SECRET_ACCESS_KEY": server.password,
        "AWS_DEFAULT_REGION": "us-east-1",
    }
    return checksum_of("restic", "--no-cache", "--no-lock", "dump", "latest", "/disk0.raw", env=environment)


def checksum_on_host(cluster: LabCluster, vm: Any) -> str:
    """Return the checksum of the first disk of a stopped VM."""
    path, raw = cluster.hosts[vm["node"]].root / vm["disks"][0]["path"].lstrip("/"), cluster.state / "disk0.raw"
    subprocess.run(["qemu-img", "convert", "-O", "raw", path, raw], check=True)
    return checksum_of("cat", raw)


def can_sign_in(cluster: LabCluster, name: str, email: str) -> bool:
    host = cluster.hosts[name]
    body = json.dumps({"email": email, "password": _PASSWORD})
    trust = ("--cacert", str(host.root / "var/lib/girginosvm/pki/ca.crt"), "--noproxy", "*")
    url = f"https://{host.address}:1996/v1/auth/login"
    return host.run_outside("curl", "--silent", "--fail", *trust, "--json", body, url, check=False).returncode == 0


def test_cluster_and_guest_return_on_new_hosts_from_s3_and_the_recovery_key(tiny: Path) -> None:
    with run_server("s3") as server:
        with site(server, "h1", "h2", "h3") as old:
            start_nodes(old)
            node, operator = old.nodes["h1"], Operator(old.nodes["h1"], server)
            for name in ("h2", "h3"):
                old.join(name)
            node("image", "upload", "tiny", "--file", str(tiny))
            node("net", "pool", "add", *NETWORK_OPTIONS)
            node("vm", "create", "web01", "--image", "tiny", "--memory", "192", "--network", "lab", "--node", "h3")
            node("user", "create", "ada@example.net", "--password", _PASSWORD, "--no-must-change")
            guest = Guest(old.nodes["h3"], "web01")
            guest.wait_for_boot()
            guest.run("echo first >/disk/record && sync")
            operator.follow("Prepare")
            wait_for_policy(node)

            # The archive does not know the backup that has the last record.
            guest.run("echo last >/disk/record && dd if=/dev/urandom of=/disk/data bs=1M count=4 2>&1 && sync")
            written = guest.run("cat /disk/record; sha256sum /disk/data")
            node("vm", "backup", "run", "web01")
            before, key = describe(node), (operator.home / "recovery.key").read_text()
        assert written.startswith("last ")
        assert not old.state.exists()

        # Two new hosts have the names and addresses of lost ones. The guest's host has no successor.
        with site(server, "h1", "h2", "h4") as new:
            start_nodes(new)
            node, operator = new.nodes["h1"], Operator(new.nodes["h1"], server)
            (operator.home / "recovery.key").write_text(key)
            archive = re.findall(r"^center-\S+", operator.follow("2."), re.MULTILINE)[0]
            operator.follow("3.", ARCHIVE=archive)
            for name in ("h2", "h4"):
                (command,) = re.findall(r"girginosvm membership join .*", operator.follow("4.", 0))
                Operator(new.nodes[name], server).run(f"{command} --confirm")
            new.wait_for_voters(3)
            operator.follow("4.", 1, NODE="h3")
            operator.follow("5.")
            operator.follow("6.", 0)
            vm = node("vm", "show", "web01")
            assert checksum_on_host(new, vm) == checksum_by_restic(server, key, before["cluster"], vm["id"])
            operator.follow("6.", 1)

            guest = Guest(new.nodes[vm["node"]], "web01")
            guest.wait_for_boot()
            assert guest.run("cat /disk/record; sha256sum /disk/data") == written
            wait_until(lambda: node.host.answers_ping(node.wait_state("web01", "running")["addresses"][0]), 60, "ping")
            assert describe(new.nodes["h4"]) == before
            assert sorted(row["name"] for row in node("node", "list")) == ["h1", "h2", "h4"]
            assert can_sign_in(new, "h1", "ada@example.net")

            operator.follow("7.")
            wait_for_policy(node)
            assert [backup["state"] for backup in node("vm", "backup", "list", "web01")] == ["complete"] * 3
