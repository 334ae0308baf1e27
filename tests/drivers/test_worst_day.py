"""An intruder with an administrator's token and the destination's credentials destroys all that can be destroyed. Then
all hosts are lost. A host that has rehearsed before follows docs/backups/disaster-recovery.md.

The nodes are real processes on fake hosts, and the destinations are real servers.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import ssl
import subprocess
import uuid
from typing import Any

import pytest

from girginosvm.backup.stores import open_destination
from girginosvm.core.errors import HostError
from girginosvm.features.shared.timestamps import rfc3339
from tests.drivers.test_append_only_destinations import next_second_ms, policy_with
from tests.support.backup_servers import NEWEST_PROGRAMS, MinIo, Server, run_server
from tests.support.node_cluster import StartNode
from tests.support.node_processes import Node, create_qcow2
from tests.support.recovery_page import PageReader
from tests.support.vm_pair import disks_of, host_of, run_vm, wait_for_end

pytestmark = pytest.mark.host
_POLICY = "/v1/backup-policies/nightly"
_BUCKET = """--kind s3 --endpoint https://s3.example.net --bucket backups \\
  --access-key AKIAEXAMPLE --secret-key-file /root/s3.secret"""
_NAMES = ("mail", "shop", "spammer")


def operator_of(node: Node, server: Server) -> PageReader:
    def execute(argv: list[str]) -> str:
        result = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert result.returncode == 0, (argv[-1], result.stdout, result.stderr)
        return result.stdout

    fields = server.fields()
    if fields["kind"] == "s3":
        options = _BUCKET.replace("https://s3.example.net", f"{fields['url']} --insecure")
        options = options.replace("AKIAEXAMPLE", fields["access_key"])
    else:
        (ca := node.root / "ca.pem").write_text(fields["ca_cert"])
        options = f"--kind rest --endpoint {fields['url']} --user {fields['user']} --ca-cert {ca}"
        options += " --password-file /root/s3.secret"
    places = {f"s3-prod {_BUCKET}": f"s3-prod {options} --append-only", _BUCKET: options}
    return PageReader(node.root, node.root / "home", server.password, places, execute)


def done(node: Node, method: str, path: str, **body: Any) -> Any:
    answer = node.call_ok(method, path, body)
    assert not answer.get("operation") or wait_for_end(node, answer)["state"] == "done"
    return answer


def items(node: Node, path: str) -> list[Any]:
    return list(node.call("GET", path)["items"])


def write_records(node: Node, record: str) -> None:
    for vm in items(node, "/v1/vms"):
        (path,) = disks_of(node, vm["id"])
        with host_of(node).edit("contents") as contents:
            contents[path] = f"{record} of {vm['name']}"


def records(node: Node) -> list[str]:
    contents = node.host_state()["contents"]
    return sorted(contents[path].rstrip("\0") for vm in items(node, "/v1/vms") for path in disks_of(node, vm["id"]))


def wait_for_policy(node: Node) -> None:
    assert node.wait_for(_POLICY, lambda policy: policy["state"] != "running")["last_result"] == "done"


def furnish(node: Node) -> None:
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    done(node, "POST", "/v1/networks", name="public", bridge="br0", cidr="203.0.113.0/24", gateway="203.0.113.1")
    for name in _NAMES:
        run_vm({"n1": node}, name=name, network="public" if name == "mail" else "default", tags=["paid"])
    done(node, "POST", "/v1/vms/mail/reverse-names", name="mail.example.com")
    done(node, "POST", "/v1/vms/mail/settings", delete_protection=True)
    done(node, "POST", "/v1/port-forwards", vm="shop", port=8443, vm_port=443)
    done(node, "POST", "/v1/vms/spammer/suspend")


def settings(node: Node) -> dict[str, Any]:
    """What has to be the same after the recovery."""

    def pick(rows: list[Any], *fields: str) -> list[Any]:
        return sorted([row[field] for field in fields] for row in rows)

    vms = [node.call("GET", f"/v1/vms/{name}") for name in _NAMES]
    return {
        "vms": pick(vms, "name", "id", "addresses", "tags", "memory_mb", "delete_protection"),
        "suspended": [vm["name"] for vm in vms if vm.get("suspension")],
        "forwards": pick(items(node, "/v1/port-forwards"), "name", "vm", "vm_port"),
        "reverse names": pick(items(node, "/v1/reverse-names"), "address", "name"),
        "policies": pick(items(node, "/v1/backup-policies"), "name", "destination", "keep_daily", "enabled"),
        "tokens": pick(items(node, "/v1/tokens"), "name", "role"),
        "deletion": node.call("GET", "/v1/backup-deletion"),
        "mode": node.call("GET", "/v1/backup-destinations/s3-prod")["mode"],
    }


class Intruder:
    """Uses the API of the test's own node with a token."""

    def __init__(self, node: Node, token: str) -> None:
        self._node, self._token = node, token

    def send(self, method: str, path: str, **body: Any) -> Any:
        """Return the answer when its operation has ended, be it a refusal or a failure."""
        context = ssl.create_default_context(cafile=self._node.root / "var/lib/girginosvm/pki/ca.crt")
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self._node.port, context=context)) as api:
            api.request(method, path, json.dumps(body), headers | {"Idempotency-Key": str(uuid.uuid4())})
            answer = json.loads(api.getresponse().read())
        if answer.get("operation"):
            wait_for_end(self._node, answer)
        return answer

    def succeed(self, method: str, path: str, **body: Any) -> None:
        assert "code" not in (answer := self.send(method, path, **body)), (path, answer)

    def destroy_cluster(self) -> None:
        node = self._node
        self.succeed("POST", "/v1/tokens", name="back-door", role="admin")
        self.succeed("POST", "/v1/backup-deletion", keep="off", admin_only=False)
        self.succeed("POST", "/v1/vms/mail/settings", delete_protection=False)
        self.succeed("POST", "/v1/vms/spammer/unsuspend")
        self.succeed("DELETE", "/v1/port-forwards/tcp-8443")
        self.succeed("POST", "/v1/backup-policies", name="nightly", keep_last=1, keep_daily=0, keep_weekly=0)
        write_records(node, "the ransom note")
        self.succeed("POST", f"{_POLICY}/run")
        wait_for_policy(node)
        self.succeed("DELETE", _POLICY)
        for name in _NAMES:
            self.succeed("DELETE", f"/v1/vms/{name}", force=True, purge=True)
        self.succeed("POST", "/v1/backups", destination="s3-prod")
        self.send("POST", "/v1/backup-destinations/s3-prod/settings", append_only=False)  # a REST server fails its test
        for backup in items(node, "/v1/vm-backups"):
            self.succeed("POST", f"/v1/vm-backups/{backup['id']}/protect", off=True)
            self.succeed("DELETE", f"/v1/vm-backups/{backup['id']}")
        for archive in items(node, "/v1/backups"):
            self.succeed("DELETE", f"/v1/backups/{archive['name']}")
        self.succeed("POST", "/v1/backup-keys/rotate")
        assert [items(node, path) for path in ("/v1/vms", "/v1/vm-backups", "/v1/backups")] == [[], [], []]


def destroy_files(server: Server, cluster: str) -> list[str]:
    """Delete all files of a cluster with its credentials. Returns the names of the archives that are left."""
    with open_destination(server.spec(), retry_s=0) as destination:
        repositories = [f"{cluster}/vm/{vm}" for vm in destination.list_directories(f"{cluster}/vm")]
        archives = list(destination.list_files(f"{cluster}/center"))
        assert (len(repositories), bool(archives)) == (len(_NAMES), True)
        for repository in repositories:
            with contextlib.suppress(HostError):
                destination.delete_tree(repository)
        for name in archives:
            with contextlib.suppress(HostError):
                destination.delete(f"{cluster}/center/{name}")
        return list(destination.list_files(f"{cluster}/center"))


def newest_archive(listing: str, before: str = "9") -> str:
    names = re.findall(r"^center-\S+", listing, re.MULTILINE)
    return str(next(name for name in names if re.sub(r"\D", "", name)[:14] < re.sub(r"\D", "", before)[:14]))


def rehearse(host: Node, operator: PageReader) -> None:
    archive = newest_archive(operator.follow("2."))
    operator.run(f"girginosvm cluster backup download {archive} --destination s3-prod")
    operator.follow("Rehearse", ARCHIVE=archive)
    operator.follow("5.")
    operator.follow("6.", 0)
    operator.follow("7.", 0)
    assert records(host) == [f"the first record of {name}" for name in _NAMES]
    write_records(host, "a note from the rehearsal")
    assert host.call("POST", "/v1/vms/shop/backups", {})["code"] == "destination-restricted"
    done(host, "POST", "/v1/vms/mail/settings", delete_protection=False)
    for name in _NAMES:
        done(host, "DELETE", f"/v1/vms/{name}", force=True, purge=True)


@pytest.mark.parametrize("kind", ["minio", "rest-appending"])
def test_each_vm_returns_with_its_last_record_its_addresses_and_its_settings(
    kind: str, start_node: StartNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", f"{NEWEST_PROGRAMS}:{os.environ['PATH']}")  # --at needs a recent rclone
    with run_server(kind) as server:
        if isinstance(server, MinIo):
            server.allow(policy_with())
        original, second = start_node("n1").ready(), start_node("second").ready()
        at_home, away = operator_of(original, server), operator_of(second, server)
        furnish(original)
        token = done(original, "POST", "/v1/tokens", name="ansible", role="admin")["token"]
        write_records(original, "the first record")
        at_home.follow("Prepare")
        wait_for_policy(original)
        (away.home / "recovery.key").write_text((at_home.home / "recovery.key").read_text())
        next_second_ms()
        rehearse(second, away)

        write_records(original, "the last record")
        done(original, "POST", f"{_POLICY}/run")
        wait_for_policy(original)
        done(original, "POST", f"/v1/vm-backups/{items(original, '/v1/vm-backups')[0]['id']}/protect")
        before, time = settings(original), rfc3339(next_second_ms())
        assert (before["suspended"], before["mode"]) == (["spammer"], "append-only")

        Intruder(original, token).destroy_cluster()
        assert bool(destroy_files(server, original.call("GET", "/v1/membership")["cluster"])) == (kind != "minio")
        original.stop()

        if kind == "minio":
            archive = newest_archive(away.follow("After an intrusion", 0, TIME=time))
            away.follow("After an intrusion", 1, ARCHIVE=archive)
            away.run(
                f"girginosvm cluster backup restore --yes {second.root}/var/backups/{archive} --key-file "
                f"{away.home}/recovery.key"
            )
        else:
            archive = newest_archive(away.run("girginosvm cluster backup list --destination s3-prod"), before=time)
            away.follow("3.", ARCHIVE=archive)
        away.follow("4.", 1, NODE="n1")
        if kind == "minio":
            with pytest.raises(AssertionError, match="vm-backup-missing"):  # the manual says to continue anyway
                away.follow("5.")
            away.follow("After an intrusion", 2, TIME=time)
        else:
            away.follow("5.")
        away.follow("After an intrusion", 3, TIME=time)
        away.follow("7.", 0)

        assert records(second) == [f"the last record of {name}" for name in _NAMES]
        assert settings(second) == before
        assert second.call("GET", "/v1/cluster/restored")["rehearsal"] is False
