"""The drivers of NFS pools with Linux's client and server: refusals, disks, the fence, and a server that hangs."""

import compileall
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.shared import nfs_pool_path
from girginosvm.features.storage.shared_pool.given_settings import parse_export
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until
from tests.support.lab.nfs_clients import NfsClient
from tests.support.lab.nfs_server import LEASE_S, NfsServer

pytestmark = [pytest.mark.lab, pytest.mark.soak]

POOL = nfs_pool_path("nas")
VM, OTHER_VM = (f"{digit * 8}-0000-4000-8000-000000000000" for digit in "ab")
AS_QEMU = "setpriv --reuid=libvirt-qemu --regid=libvirt-qemu --clear-groups"


class Lab(NamedTuple):
    server: NfsServer
    first: NfsClient
    second: NfsClient


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    for package in ("core", "hypervisor"):
        compileall.compile_dir(CHECKOUT / "girginosvm" / package, quiet=1)
    with KernelHosts(1) as hosts:
        (host,) = hosts.hosts
        clients = NfsClient(host, 1), NfsClient(host, 2)
        yield Lab(NfsServer(host), *clients)


@pytest.fixture
def connected(lab: Lab) -> Lab:
    for client in (lab.first, lab.second):
        client.connect("nas", "/vms")
    return lab


def create(client: NfsClient, name: str, base: str = "") -> str:
    path = f"{POOL}/{name}.qcow2"
    client.call("ensure", VolumeSpec(path=path, format="qcow2", size_bytes=8 * MIB, base=base, base_format="raw"))
    return path


def error_of(client: NfsClient, method: str, *arguments: object) -> str:
    try:
        client.call(method, *arguments)
    except HostError as error:
        return error.code
    return ""


def test_trial_keeps_the_other_node_and_its_qemu_out_until_it_ends(connected: Lab) -> None:
    _, first, second = connected
    disk = create(first, "trial-lock")
    first.call("open_trial", disk)
    assert first.call("write_trial", disk)
    assert error_of(second, "open_trial", disk) == "disk-locked"
    assert 'Failed to get "write" lock' in second.shell(f"qemu-io -f qcow2 -c 'write 0 512' {disk}")
    first.call("close_trial", disk)
    assert not second.call("is_locked", disk)
    assert not second.call("is_locked", f"{POOL}/missing.qcow2")


def test_isolated_node_loses_its_disks_after_the_lease_and_never_writes_again(connected: Lab) -> None:
    server, old, new = connected
    disk, trial = create(old, "guest"), create(old, "trial-fence")
    writer = f"while echo write -P 17 0 4k; do sleep 1; done | qemu-io -t directsync -f qcow2 {disk}"
    old.shell(f"setsid -f sh -c '{writer}' </dev/null >/run/old.log 2>&1")

    def count(word: str) -> int:
        return server.host.run("cat", "/run/old.log").stdout.count(word)

    wait_until(lambda: count("wrote") > 1, 120, "the old writer")
    assert new.call("is_locked", disk)
    old.call("open_trial", trial)  # no other node has opened it, so the server may delegate it, with its locks
    assert old.call("write_trial", trial)
    with server.silent_for(old.address):
        wait_until(lambda: not any(new.call("is_locked", each) for each in (trial, disk)), 200, "the end of the lease")
        assert "wrote" in new.shell(f"qemu-io -t directsync -f qcow2 -c 'write -P 34 0 4k' {disk}")
        new.call("open_trial", trial)
        assert error_of(old, "write_trial", trial) == "pool-unavailable"
        assert old.shell("echo started") == "started"  # with an open file in the pool
        acknowledged = count("wrote")
    wait_until(lambda: count("failed") > 2 and not error_of(old, "probe", POOL), 200, "the return of the old node")
    assert count("wrote") == acknowledged
    assert (old.call("write_trial", trial), new.call("write_trial", trial)) == (False, True)
    assert new.shell(f"qemu-io -U -r -t none -f qcow2 -c 'read -P 34 0 4k' {disk}").startswith("read 4096/4096")
    for client in (old, new):
        client.call("close_trial", trial)


def test_silent_server_fails_calls_and_lets_the_process_restart(connected: Lab) -> None:
    server, _, client = connected
    disk = create(client, "waiting")
    with server.silent_for(client.address):
        for method, path in (("observe", POOL), ("probe", POOL), ("remove", disk), ("is_locked", disk)):
            assert error_of(client, method, path) == "pool-unavailable"
        assert "No such file" in client.shell(f"stat {disk}")  # libvirt would hang here
        client.kill()
        assert POOL in client.call("connected")
        with pytest.raises(HostError, match="does not answer"):
            client.connect("nas", "/vms")
    wait_until(lambda: not error_of(client, "observe", POOL), 200, "the server")
    assert [volume["path"] for volume in client.call("observe", POOL, [disk])] == [disk]


def test_mount_by_a_name_takes_any_allowed_path_and_tells_when_the_name_has_moved(lab: Lab) -> None:
    server, client, _ = lab
    directory = "Ali's $HOME (a:b) & ş=@+~"
    server.host.run("mkdir", "-m", "755", f"/srv/nfs/vms/{directory}")
    settings = parse_export(f"nas.test:/vms/{directory}")
    client.shell(f"echo {server.host.address} nas.test >/etc/hosts")
    path = client.connect("named", settings.export, settings.server)
    client.call("write_note", path, "cluster", "ours")
    assert server.files(f"vms/{directory}")
    with server.silent_for(client.address):
        client.shell("echo 127.0.0.1 nas.test >/etc/hosts")
        with pytest.raises(HostError, match=rf"not answer at {server.host.address}, .* now leads to 127\.0\.0\.1;"):
            client.connect("named", settings.export, settings.server)
    wait_until(lambda: not error_of(client, "probe", path), 200, "the server")
    client.call("disconnect", path)
    server.host.run("rm", "-r", f"/srv/nfs/vms/{directory}")


@pytest.mark.parametrize(
    ("server", "export", "code", "cause"),
    [
        ("127.0.0.1", "/vms", "pool-unavailable", "cannot reach the NFS server"),
        ("", "/missing", "pool-unsuitable", "has no export"),
        ("", "/read-only", "pool-access-denied", "is read-only"),
        ("", "/squashed", "pool-access-denied", "no_root_squash"),
        ("", "/open", "pool-unsuitable", "only root may write"),
    ],
)
def test_unusable_export_names_its_cause_and_leaves_nothing(
    lab: Lab, server: str, export: str, code: str, cause: str
) -> None:
    with pytest.raises(HostError, match=cause) as refusal:
        lab.first.connect("faulty", export, server)
    assert refusal.value.code == code
    assert "faulty" not in lab.first.shell("cat /proc/mounts; ls /run/girginosvm-nfs /var/lib/girginosvm/nfs")
    assert lab.server.files("open") == []


@pytest.mark.parametrize(
    ("file", "unsafe", "safe", "cause"),
    [
        ("/sys/module/nfs/parameters/recover_lost_locks", "Y", "N", "recover_lost_locks"),
        ("/etc/nfsmount.conf", r"[ NFSMount_Global_Options ]\nCto=False\n", "", "nocto"),
    ],
)
def test_unsafe_setting_of_the_host_is_refused(connected: Lab, file: str, unsafe: str, safe: str, cause: str) -> None:
    client = connected.first
    client.shell(f"printf '{unsafe}' >{file}")
    try:
        with pytest.raises(HostError, match=cause):
            client.connect("unsafe", "/vms")
    finally:
        client.shell(f"printf '{safe}' >{file}")


def test_probe_gives_the_lease_and_notices_a_full_export(lab: Lab) -> None:
    path = lab.first.connect("small", "/small")
    state = lab.first.call("probe", path)
    assert (state["lease_s"], state["is_full"], lab.server.files("small")) == (LEASE_S, False, [])
    lab.server.host.run("fallocate", "-l", "1M", "/srv/nfs/small/filler")
    assert lab.first.call("probe", path)["is_full"]
    lab.first.call("disconnect", path)
    assert path not in lab.first.call("connected")


def test_other_node_sees_each_change_of_a_note_at_once(connected: Lab) -> None:
    for text in (None, "bir", "üç", None):
        connected.first.call("write_note", POOL, "cluster", text)
        assert connected.second.call("read_notes", POOL).get("cluster") == text


def test_linked_clone_works_on_a_node_without_its_image_and_takes_the_copy_along(connected: Lab) -> None:
    server, first, second = connected
    image = "/var/lib/girginosvm/image.raw"  # each client has its own directory
    first.shell(f"printf %512s '' >{image}")
    one = create(first, f"{VM}-0", image)
    two = create(second, f"{OTHER_VM}-0", image)
    assert [volume["path"] for volume in first.call("observe", POOL, [one, two])] == [one, two]
    second.call("remove", one)
    assert first.call("observe", POOL, [one]) == []
    output = second.shell(f"{AS_QEMU} qemu-io -t none -f qcow2 -c 'read -q -P 32 0 512' -c 'write 512 512' {two}")
    assert output.startswith("wrote 512/512")
    first.call("remove", two)
    assert server.files("vms/.girginosvm-images") == []


def test_leftovers_of_other_nodes_stay(connected: Lab) -> None:
    own = [f".{VM}-vda.scratch.part", f".{OTHER_VM}-1.qcow2.node1.part"]
    others = [f".{VM}-1.qcow2.node2.part", f".{OTHER_VM}-vda.scratch.part"]
    connected.second.shell(f"cd {POOL} && touch -d yesterday {' '.join(own + others)}")
    assert [Path(path).name for path in connected.first.call("remove_leftovers", POOL, [VM])] == own
    assert connected.first.call("remove_leftovers", POOL) == []
    assert set(others) <= set(connected.server.files())


def test_unmounted_pool_takes_no_disk_and_is_mounted_again(connected: Lab) -> None:
    client = connected.first
    point = client.shell(f"readlink {POOL}")
    client.shell(f"umount -l {point}")
    with pytest.raises(HostError) as refusal:
        create(client, "bare")
    assert refusal.value.code == error_of(client, "observe", POOL) == "pool-unavailable"
    assert client.shell(f"ls -A {point}") == ""
    assert client.call("probe", POOL)["health"] == "ok"
    assert client.call("facts", POOL)["capacity_bytes"]


def test_connect_takes_nfs_4_1_and_refuses_older_servers(lab: Lab) -> None:
    for client in (lab.first, lab.second):
        client.call("disconnect", POOL)
    try:
        lab.server.restart(newest_minor=0)
        with pytest.raises(HostError, match=r"neither NFS 4\.2 nor 4\.1"):
            lab.first.connect("old", "/vms")
        lab.server.restart(newest_minor=1)
        path = lab.first.connect("old", "/vms")
        assert "vers=4.1" in lab.first.shell("grep old@ /proc/mounts")
        lab.first.call("disconnect", path)
    finally:
        lab.server.restart()
