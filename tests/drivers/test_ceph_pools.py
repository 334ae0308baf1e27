"""Connections to Ceph and their fence, on real Ceph and, where it can show the same, on the fake."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import time
from pathlib import Path

import libvirt
import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import DiskClient
from girginosvm.core.system.child_process import descendants
from girginosvm.core.system.storage_threads import stalled_pool_of
from girginosvm.hypervisor.shared_storage.ceph import connection, disks, librados, process_client
from tests.drivers.ceph_hosts import POOL, read, real_node, refusal, write
from tests.support.lab.ceph import new_key

real = pytest.mark.host
both = pytest.mark.parametrize("ceph_nodes", ["fake", pytest.param("real", marks=real)], indirect=True)


def changed(spec, key=None, **settings):
    return replace(spec, key=spec.key if key is None else key, settings=replace(spec.settings, **settings))


def pool_processes() -> list[int]:
    found = []
    for pid in descendants():
        with contextlib.suppress(OSError):
            found += [pid] * (b"__ceph-pool" in Path(f"/proc/{pid}/cmdline").read_bytes())
    return found


@both
async def test_fenced_client_cannot_write_and_loses_its_lock_while_others_continue(ceph_nodes):
    old, new = ceph_nodes
    old.has_quorum = new.has_quorum = False
    disk, other = await old.new_disk("trial-"), await old.new_disk("trial-")
    address, bystander = await old.pools.open_trial(disk), await old.pools.open_trial(other)
    assert await old.pools.clients(disk) == (DiskClient(address=address, is_local=True),)
    assert [await old.pools.write_trial(each) for each in (disk, other)] == [True, True]
    await asyncio.gather(*(node.pools.fence(POOL, [address], [disk, other, f"{POOL}/gone"]) for node in ceph_nodes))
    assert not any(client.has_lock for client in await new.pools.clients(disk))
    assert [(client.address, client.has_lock) for client in await new.pools.clients(other)] == [(bystander, True)]
    await new.pools.open_trial(disk)
    assert [await node.pools.write_trial(disk) for node in (new, old, new, old)] == [True, False, True, False]
    assert await old.pools.write_trial(other)
    for node in ceph_nodes:
        await node.pools.close_trial(disk)
    await new.pools.release(POOL, [address])
    await new.volumes.remove(disk)
    assert not await old.has(disk)


@both
async def test_admission_needs_a_client_that_is_not_fenced_and_a_quorum(ceph_nodes):
    node, other = ceph_nodes
    disk = await node.new_disk()
    await refusal(node.pools.admit("vm", [disk]))
    address = await node.pools.open_trial(disk)
    await node.pools.admit("vm", [disk, "/var/lib/local.qcow2"])
    node.has_quorum = False
    assert "quorum" in (await refusal(node.pools.admit("vm", [disk]))).detail
    node.has_quorum = True
    await other.pools.fence(POOL, [address], [disk])
    await refusal(node.pools.admit("vm", [disk]))
    assert node.recorded == [("vm", address)]


@both
async def test_process_of_a_pool_is_recorded_before_it_deletes_and_again_after_a_fence(ceph_nodes):
    node, other = ceph_nodes
    for count in (1, 2):
        node.has_quorum = False
        disk = await node.new_disk()
        await refusal(node.volumes.remove(disk))
        assert await other.has(disk)
        node.has_quorum = True
        await node.volumes.remove(disk)
        assert not await other.has(disk)
        assert len(set(node.recorded)) == len(node.recorded) == count
        await other.pools.fence(POOL, [node.recorded[-1][1]], [disk])


@both
async def test_open_disk_is_not_deleted(ceph_nodes, monkeypatch):
    monkeypatch.setattr(disks, "WATCH_S", 0)
    node, other = ceph_nodes
    disk = await node.new_disk()
    await other.pools.open_trial(disk)
    assert (await refusal(node.volumes.remove(disk))).code == "volume-failed"
    assert await node.has(disk)


@both
async def test_notes_are_shared_and_a_disconnected_pool_is_unavailable(ceph_nodes):
    node, other = ceph_nodes
    for name, text in (("never", None), ("cluster", "ğ 1"), ("empty", ""), ("gone", "x"), ("gone", None), ("x", None)):
        await node.pools.write_note(POOL, name, text)
    assert await node.pools.connected() == (POOL,)
    for _ in range(2):
        await node.pools.disconnect(POOL)
    assert await node.pools.connected() == ()
    assert (await refusal(node.volumes.observe(POOL))).code == "pool-unavailable"
    assert (await node.volumes.facts(POOL)).problem
    assert await other.pools.read_notes(POOL) == {"cluster": "ğ 1", "empty": ""}


@real
async def test_fence_replaces_a_brief_entry_by_one_of_ten_years_and_never_names_a_whole_host(ceph_nodes, ceph):
    pools, addresses = ceph_nodes[0].pools, [f"127.0.0.1:0/{nonce}" for nonce in range(1, 51)]
    ceph.command("osd blocklist", blocklistop="add", addr=addresses[0])
    await pools.fence(POOL, addresses, [])
    entries = ceph.blocklist()
    assert min(int(entries[address][:4]) for address in addresses) >= time.gmtime().tm_year + 9
    for whole_host in ("127.0.0.2", "127.0.0.2:0/0"):
        assert "not the address" in (await refusal(pools.fence(POOL, [whole_host], []))).detail
    for _ in range(2):
        await pools.release(POOL, addresses)
    assert ceph.blocklist().keys() == entries.keys() - set(addresses)


@real
async def test_copy_that_began_before_a_fence_never_reaches_the_disk(ceph_nodes, ceph):
    node, other = ceph_nodes
    disk = await node.new_disk()

    async def copy(into):
        async with into(disk) as scratch:
            await other.pools.fence(POOL, [node.recorded[-1][1]], [disk])
            write(ceph, disk, b"new guest")
            await node.pools.probe(POOL)  # the old node is back, with a new process
            write(ceph, scratch, b"old copy")

    for into in (node.pools.rbd.replacing, node.pools.rbd.overwriting):
        assert "fenced" in (await refusal(copy(into))).detail
        assert read(ceph, disk) == b"new guest"


@real
async def test_wrong_settings_give_their_cause_and_change_nothing(ceph_nodes, ceph):
    node = ceph_nodes[0]
    rights = {
        "no-fence": {"mon": "allow r"},
        "no-release": {"mon": "profile rbd"},
        "reader": {"osd": "profile rbd-read-only pool=vms"},
        "elsewhere": {"osd": "profile rbd pool=other"},
    }
    cases = [
        ({"key": new_key()}, "pool-access-denied", "ceph auth get-key client.gvm"),
        ({"key": ceph.key[:20]}, "pool-access-denied", "get-key"),
        ({"key": ceph.key + "\nlog_file = x"}, "pool-access-denied", "get-key"),
        ({"user": "nobody"}, "pool-access-denied", "user nobody"),
        ({"pool": "other"}, "pool-unsuitable", "no pool other"),
        ({"fsid": "another"}, "pool-unsuitable", ceph.fsid),
        ({"monitors": (ceph.monitor + "\n",)}, "pool-unsuitable", "HOST:PORT"),
        *(
            ({"user": user, "key": ceph.add_user(user, **caps)}, "pool-access-denied", f"auth caps client.{user} mon '")
            for user, caps in rights.items()
        ),
    ]
    before = ceph.blocklist(), pool_processes()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monitor = f"127.0.0.1:{closed.getsockname()[1]}"
        cases += [
            ({"monitors": (monitor,)}, "pool-unavailable", f"{monitor} does not answer"),
            ({"monitors": (monitor, ceph.monitor), "key": new_key()}, "pool-access-denied", "get-key"),
        ]
        for change, code, text in cases:
            spec = changed(node.spec, **change)
            error = await refusal(node.pools.connect(spec))
            assert (error.code, text in error.detail, spec.key in error.detail) == (code, True, False), error.detail
        assert (ceph.blocklist(), pool_processes()) == before
        await node.pools.connect(changed(node.spec, monitors=(monitor, ceph.monitor), fsid=ceph.fsid))
        state = await node.pools.probe(POOL)
        assert (state.identity, state.health, state.health_detail, state.is_delaying) == (ceph.fsid, "ok", "", False)
    assert len(pool_processes()) == 2


def test_missing_library_names_its_package(monkeypatch):
    monkeypatch.setitem(librados._LIBRARIES, "absent", "libabsent.so.1")
    with pytest.raises(HostError, match=r"libabsent.*apt install librbd1 qemu-block-extra"):
        librados.library("absent")


@real
async def test_key_outlasts_restarts_of_agent_and_libvirt_and_goes_with_the_pool(ceph_nodes, ceph, host, tmp_path):
    def secrets() -> list[str]:
        with contextlib.closing(libvirt.open(host.uri)) as daemon:
            return [secret.usageID() for secret in daemon.listAllSecrets(libvirt.VIR_CONNECT_LIST_SECRETS_PRIVATE)]

    for node in ceph_nodes:
        await node.pools.close()
    assert {file.stat().st_mode & 0o777 for file in (tmp_path / "a/run/ceph").iterdir()} == {0o600}
    host.kill_libvirtd()
    host.start_libvirtd()
    assert secrets() == []
    async with contextlib.AsyncExitStack() as stack:
        restarted = real_node(stack, tmp_path / "a", ceph, host.uri)
        await restarted.pools.probe(POOL)
        assert secrets() == ["girginosvm-ceph"]
        await restarted.pools.disconnect(POOL)
        assert (secrets(), list((tmp_path / "a/run").iterdir()), pool_processes()) == ([], [], [])


@real
@pytest.mark.parametrize(("daemon", "stalled"), [("osd", POOL), ("mon", None)])
async def test_silent_ceph_is_unavailable_until_it_is_back(ceph_nodes, ceph, monkeypatch, daemon, stalled):
    node = ceph_nodes[0]
    disk = await node.new_disk()
    with ceph.stopped(daemon), monkeypatch.context() as patch:
        patch.setattr(connection, "ANSWER_S", 2)
        assert (await refusal(node.pools.probe(POOL))).code == "pool-unavailable"
        assert stalled_pool_of(disk) == stalled
        assert await node.pools.serves_data(POOL) == (daemon == "mon")
        assert "does not answer" in (await node.volumes.facts(POOL)).problem
        if stalled:
            errors = await asyncio.gather(*map(refusal, (node.has(disk), node.volumes.remove(disk), node.new_disk())))
            assert {error.code for error in errors} == {"pool-unavailable"}
    await node.pools.probe(POOL)
    assert (await node.has(disk), stalled_pool_of(disk)) == (True, None)


@real
async def test_process_that_dies_or_hangs_is_replaced(ceph_nodes, monkeypatch):
    node, other = ceph_nodes
    await other.pools.close()
    monkeypatch.setattr(process_client, "_PING_S", 3)
    for number in (signal.SIGKILL, signal.SIGSTOP):
        (pid,) = pool_processes()
        os.kill(pid, number)
        assert "has ended" in (await refusal(node.pools.probe(POOL))).detail
        await node.pools.probe(POOL)
        assert pid not in pool_processes()
