"""Runs "A first production cluster" on three fake hosts, as its reader does: from another computer, with an API token.

The installer has tests of its own; here the nodes have joined already.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.alert_receivers import MailServer, server_tls
from tests.support.node_cluster import StartNode, join, wait_for_voters
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.ports import free_port
from tests.support.s3_server import Bucket, S3Server
from tests.support.shared_pools import KEY
from tests.support.vm_pair import host_of

PAGE = REPO / "docs/start/first-cluster.md"
# They set the command line up, install hosts, or run in the guest.
NOT_RUN = ("export ", "girginosvm node install ", "ssh debian@", "sudo apt ")
SECRET = "a secret of the reader"


def commands_of(text: str) -> list[str]:
    blocks = re.findall(r"```\w+\n(.*?)```", text, re.DOTALL)
    lines = [" ".join(line.split()) for block in blocks for line in block.replace("\\\n", "").strip().splitlines()]
    return [line for line in lines if not line.startswith(NOT_RUN)]


def commands_after_the_installer(storage: str) -> list[str]:
    """With local disks, the commands of the page's own section replace the creation of the shared pool."""
    lines, for_local_disks = map(commands_of, PAGE.read_text(encoding="utf-8").split("## Without shared storage"))
    if storage == "local":
        (pool,) = (number for number, line in enumerate(lines) if "--ceph-pool" in line)
        lines[pool : pool + 1] = [line for line in for_local_disks if line.startswith("girginosvm ")]
    last = max(number for number, line in enumerate(lines) if "-install.sh" in line)
    return lines[last + 1 :]


class Reader:
    """Has the files that the page names, and replaces its servers by those of the test."""

    def __init__(self, home: Path, mail: MailServer, s3_port: int) -> None:
        self.home, self.mail = home, mail
        self.environment = {**os.environ, "PYTHONPATH": str(REPO), "HOME": str(home), "GIRGINOSVM_ROOT": str(home)}
        center = f"127.0.0.1:{free_port()}"
        self._replacements = {
            "https://cluster.example.net:1997": f"https://{center} --bind {center}",
            "https://s3.example.net": f"https://127.0.0.1:{s3_port} --ca-cert s3.crt",
            "smtp.example.net": f"127.0.0.1 --port {mail.port} --ca-cert smtp.crt",
            "key confirm": "key confirm --key-file recovery.key",
            "eno1,eno2": "eth0,eth1",
            "ens1f0": "eth2",
            "10.30.0.": "127.0.0.",
        }

    def connect(self, node: Node) -> None:
        token = node.call("POST", "/v1/tokens", {"name": f"reader-{node.port}", "role": "admin"})["token"]
        self.environment |= {
            "GIRGINOSVM_API": f"https://127.0.0.1:{node.port}",
            "GIRGINOSVM_API_CA": str(node.root / "var/lib/girginosvm/pki/ca.crt"),
            "GIRGINOSVM_API_TOKEN": token,
        }

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        assert line.startswith("girginosvm "), "this needs a shell on a host"
        for old, new in self._replacements.items():
            line = line.replace(old, new)
        assert ".example.net" not in line, "the test has no such server"
        argv = ["bash", "-c", f"{shlex.quote(sys.executable)} -m {line}"]
        done = subprocess.run(
            argv,
            cwd=self.home,
            env=self.environment,
            input="",
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
        print(f"$ {line}: exit code {done.returncode}\n{done.stdout}{done.stderr}", flush=True)
        return done


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    home = tmp_path / "home"
    (home / ".ssh").mkdir(parents=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / ".ssh/id_ed25519"], check=True)
    create_qcow2(home / "debian-12-genericcloud-amd64.qcow2")
    for name in ("s3.secret", "smtp.password", "admin.password", "support.password"):
        (home / name).write_text(SECRET)
    (home / "gvm.keyring").write_text(f"[client.gvm]\n\tkey = {KEY}\n")
    (tls, ca), port = server_tls(home), free_port()
    with MailServer(home, password=SECRET) as mail, contextlib.ExitStack() as stack:
        stack.callback(S3Server(port, Bucket("backups", "AKIAEXAMPLE", SECRET, retention_days=0), tls).stop)
        (home / "s3.crt").write_text(ca)
        (home / "smtp.crt").write_text(mail.ca_cert)
        yield Reader(home, mail, port)


def cut_power(nodes: dict[str, Node], reader: Reader) -> None:
    """End the node of the VM, and wait until that runs on another one."""
    lost = nodes["h1"].call("GET", "/v1/vms/web01")["node"]
    survivor = next(node for name, node in nodes.items() if name != lost)
    reader.connect(survivor)
    nodes[lost].stop()
    survivor.wait_for("/v1/vms/web01", lambda vm: vm["node"] != lost and vm["state"] == "running")


@pytest.mark.parametrize("storage", ["ceph", pytest.param("local", marks=pytest.mark.soak)])
def test_page_leads_to_a_failover_without_a_shell_on_a_host(
    start_node: StartNode, reader: Reader, storage: str
) -> None:
    nodes = {name: start_node(name) for name in ("h1", "h2", "h3")}
    first, failed = nodes["h1"].ready(), []
    for name in ("h2", "h3"):
        join(nodes[name].ready(), first, name)
    wait_for_voters(first, 3)
    for node in nodes.values():
        with host_of(node).edit("neighbours") as neighbours:
            neighbours["203.0.113.1"] = "02:00:00:00:00:01"  # the gateway of the public network
    reader.connect(first)
    for line in commands_after_the_installer(storage):
        if line == "girginosvm ha status --history":
            cut_power(nodes, reader)
        done = reader.run(line)
        is_doctor = line.startswith("girginosvm doctor")  # it warns of a fake host
        if done.returncode != int(is_doctor):
            failed.append(line)
        if line == "girginosvm backup key show":
            (reader.home / "recovery.key").write_text(re.findall(r"AGE-SECRET-KEY-\w+", done.stdout)[0])
        elif line.startswith("girginosvm vm create "):
            (promised,) = re.findall(r"^> On h1, (.*)", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
            # The VM may have its standby node before the answer is written.
            assert promised in done.stderr or promised.replace(" as soon as it has a standby node", "") in done.stderr
            first.wait_for("/v1/vms/web01", lambda vm: vm["protection"]["state"] == "protected")
        elif line == "girginosvm backup policy run nightly":
            first.wait_for("/v1/vm-backups", lambda page: [row["state"] for row in page["items"]] == ["complete"])
        elif is_doctor:
            assert first.call("GET", f"/v1/doctor?node={line[-2:].upper()}")["node"] == line[-2:]
    assert failed == []
    assert reader.mail.mails
