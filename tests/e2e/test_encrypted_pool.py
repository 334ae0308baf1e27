"""A guest in an encrypted pool, on a booted host with a TPM and the units of the RPM.

The tests build on each other. ``drivers/test_pool_encryption.py`` compares the raw disk with a plain pool's.
"""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.kernel_cluster import build_guest
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.namespaces import wait_until
from tests.support.lab.tpm_host import MARKER, TpmServiceHost, raw_disk_has

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

GUEST = Path(__file__).parents[1] / "support/lab/marker_guest.S"
TIMEOUT_S = 400
CURL = ("curl", "-sS", "--fail-with-body", "--max-time", "300", "--unix-socket", "/run/girginosvm/agent.sock")
LOCK = """systemctl stop girginosvm
for domain in $(virsh list --name); do virsh destroy $domain; done
udevadm settle; vgchange --activate n gvm-safe; cryptsetup close /dev/mapper/gvmcrypt-*"""
TAKE_LETTER = """log=/var/lib/girginosvm/serial/*.log
until grep -qs '[WF]$' $log; do sleep 3; done
tail -c 1 $log; truncate --size 0 $log; sync $log"""


def wait_for(host: TpmServiceHost, path: str, condition: Callable[[Any], object]) -> Any:
    answers: list[Any] = []

    def is_reached() -> object:
        time.sleep(8 if answers else 0)  # each start of curl takes the only processor from the node
        answers.append(host.get(path))
        return answers[-1] and "code" not in answers[-1] and condition(answers[-1])

    try:
        wait_until(is_reached, TIMEOUT_S, path)
    finally:
        print(time.strftime("%X"), path, str(answers[-1:])[:600])
    return answers[-1]


def operate(host: TpmServiceHost, method: str, path: str, **body: Any) -> None:
    options = ("-X", method, *(("--json", json.dumps(body)) if body else ()))
    answer = json.loads(host.run(*CURL, *options, f"http://node{path}", timeout=TIMEOUT_S).stdout)
    operation = wait_for(host, f"/v1/operations/{answer['operation']}", lambda reply: reply["state"] != "running")
    assert operation["state"] == "done", operation


def wait_for_guest(host: TpmServiceHost, letter: str) -> None:
    """Wait until the guest has shown a letter, which must be this one. Then empty its log for its next start."""
    assert host.run("sh", "-ec", TAKE_LETTER, timeout=TIMEOUT_S).stdout == letter
    print(time.strftime("%X"), "the guest has shown", letter)


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TpmServiceHost]:
    image = base64.b64encode(build_guest(tmp_path_factory.mktemp("guest"), source=GUEST).read_bytes()).decode()
    with KernelHosts(1, memory_mib=2048, data_gib=2, kind=TpmServiceHost) as lab:
        (host,) = lab.hosts
        assert isinstance(host, TpmServiceHost)
        host.install()
        host.enable_agent()
        wait_for(host, "/v1/pools", lambda reply: reply["items"] and reply["items"][0]["capacity_bytes"])
        host.run("sh", "-ec", "base64 -d >/root/guest.qcow2", stdin=image)
        upload = ("-H", "Content-Type: application/octet-stream", "--data-binary", "@/root/guest.qcow2")
        host.run(*CURL, *upload, "http://node/v1/images/upload/marker", timeout=TIMEOUT_S)
        # While the agent starts, an emulated host reads its disks too slowly.
        wait_for(host, "/v1/node-disks", lambda reply: [disk["state"] for disk in reply["items"]].count("empty") == 2)
        yield host


def test_marker_of_a_guest_is_on_its_volume_but_not_on_the_raw_disk(host: TpmServiceHost) -> None:
    operate(host, "POST", "/v1/pools", name="safe", disks=["data1"], encrypt=True)
    operate(host, "POST", "/v1/vms", name="safe", pool="safe", image="marker", memory_mb=64, disk_gb=1)
    wait_for_guest(host, "W")
    host.run("sh", "-ec", "dd if=$(ls /dev/gvm-safe/*-0) of=/dev/vdb bs=4k count=1 iflag=direct conv=fsync")
    assert [raw_disk_has(host.state / f"{name}.raw", MARKER) for name in ("data1", "data2")] == [False, True]
    assert raw_disk_has(host.state / "data1.raw", b"LUKS\xba\xbe")
    assert host.get("/v1/vms/safe")["encryption"] == {"key": "tpm", "clear_text": [], "clear_text_said": []}


def test_guest_finds_its_marker_after_a_power_failure(host: TpmServiceHost) -> None:
    """Fails if the host does not unlock the pool and start the guest by itself."""
    host.power_off()
    host.start()
    wait_for_guest(host, "F")


def test_cleared_tpm_locks_the_pool_until_the_named_command_is_run(host: TpmServiceHost) -> None:
    host.run("sh", "-ec", f"{LOCK}; tpm2_clear --tcti device:/dev/tpmrm0", timeout=TIMEOUT_S)
    host.run("systemctl", "start", "girginosvm", timeout=TIMEOUT_S)
    (node,) = wait_for(host, "/v1/pools/safe", lambda pool: pool["nodes"][0]["problem_code"] == "pool-locked")["nodes"]
    assert "the TPM does not release" in node["problem"]
    assert node["problem"].endswith("girginosvm storage pool unlock safe --node h1")
    operate(host, "POST", "/v1/pools/safe/unlock", node="h1")
    wait_for_guest(host, "F")
    # While the guest starts, LVM can answer so late that one report calls the pool unreadable.
    pool = wait_for(host, "/v1/pools/safe", lambda pool: pool["nodes"][0]["problem_code"] != "pool-unreadable")
    assert [(each["encryption"], each["problem"]) for each in pool["nodes"]] == [("tpm", "")]


def test_deleted_pool_leaves_no_header_and_no_key(host: TpmServiceHost) -> None:
    operate(host, "DELETE", "/v1/vms/safe", purge=True, force=True)
    operate(host, "DELETE", "/v1/pools/safe")
    with (host.state / "data1.raw").open("rb") as disk:
        assert not any(disk.read(4 << 20))
    assert host.run("ls", "-A", "/var/lib/girginosvm/pool-keys").stdout == ""
