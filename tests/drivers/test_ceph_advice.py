"""The set-ups and commands that the manual and the errors advise, on real Ceph and, where it can, on the fake."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import secrets
import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.sources import Rbd, qemu_address
from girginosvm.features.storage.shared_pool.given_settings import parse_credentials, parse_monitors
from girginosvm.hypervisor.shared_storage.ceph import fencing, librbd
from tests.drivers.ceph_hosts import POOL, fake_node, image_file, real_node, refusal
from tests.support.lab.ceph import Ceph, new_key
from tests.support.lab.namespaces import run_command, wait_until

real = pytest.mark.host
both = pytest.mark.parametrize("site", ["fake", pytest.param("real", marks=real)], indirect=True)
MANUAL = (Path(__file__).parents[2] / "docs/storage/shared-storage.md").read_text()


class Site:
    """A node, with Ceph pools and a user that no other test has."""

    def __init__(self, node, ceph: Ceph | None) -> None:
        self.node, self.ceph, self.user, self.key = node, ceph, f"user-{secrets.token_hex(4)}", ""

    def pool(self, name: str) -> str:
        name = f"{name}-{self.user}"
        if self.ceph:
            self.ceph.add_pool(name)
        return name

    def allow(self, *pools: str) -> None:
        if self.ceph:
            self.key = self.ceph.add_user(self.user, osd=", ".join(f"profile rbd pool={pool}" for pool in pools))
            return
        self.key = new_key()
        with self.node.pools.edit() as servers:
            servers.rights[self.user] = list(pools)

    def set_data_pool(self, pool: str, data: str, *, is_central: bool = False) -> None:
        if not self.ceph:
            with self.node.pools.edit() as servers:
                servers.data_pools[pool] = data
        elif is_central:
            self.ceph.run_as_admin(f"ceph config set client.{self.user} rbd_default_data_pool {data}")
        else:
            self.ceph.run_as_admin(f"rbd config pool set {pool} rbd_default_data_pool {data}")

    def fill(self, pool: str) -> None:
        if not self.ceph:
            with self.node.pools.edit() as servers:
                servers.full.append(pool)
            return
        self.ceph.command("osd pool set-quota", pool=pool, field="max_objects", val="1")
        wait_until(
            lambda: (
                "full" in self.ceph.run_as_admin("ceph osd pool ls detail").partition(f"'{pool}'")[2].partition("\n")[0]
            ),
            120,
            "a full pool",
        )

    def follow(self, error) -> None:
        """Run the command at the end of an error."""
        command = re.search(r": ((?:ceph|rbd) .*)", error.detail)[1]
        if self.ceph:
            self.ceph.run_as_admin(command)
            return
        with self.node.pools.edit() as servers:
            servers.rights[self.user] = re.findall(r"pool=([\w-]+)", shlex.split(command)[-1])

    async def connect(self, pool: str, path: str = POOL) -> None:
        """Connect with a new client, as a guest that starts does."""
        settings = replace(self.node.spec.settings, pool=pool, user=self.user)
        await self.node.pools.disconnect(path)
        await self.node.pools.connect(replace(self.node.spec, path=path, settings=settings, key=self.key))

    async def write(self) -> bool:
        disk = await self.node.new_disk()
        await self.node.pools.open_trial(disk)
        try:
            return await self.node.pools.write_trial(disk)
        finally:
            await self.node.pools.close_trial(disk)

    def stored(self, pool: str) -> int:
        return sum(each["stats"]["stored"] for each in self.ceph.command("df")["pools"] if each["name"] == pool)


@pytest.fixture
async def site(request, tmp_path):
    async with contextlib.AsyncExitStack() as stack:
        if getattr(request, "param", "real") == "fake":
            yield Site(fake_node(tmp_path / "a"), None)
        else:
            ceph = request.getfixturevalue("ceph")
            yield Site(real_node(stack, tmp_path / "a", ceph, request.getfixturevalue("host").uri), ceph)


def advised(beginning: str) -> str:
    """The command of the manual that begins so."""
    (command,) = re.findall(rf"(?m)(?:^|`)({re.escape(beginning)}[^`\n]+)", MANUAL)
    return command


@both
async def test_key_of_a_newer_type_is_refused_with_its_type_and_both_ways_out(site):
    error = await refusal(site.node.pools.connect(replace(site.node.spec, key=new_key(2))))
    assert error.code == "pool-access-denied"
    assert re.search(r"type aes256k, .* install librbd1 .* or use a key of the type aes", error.detail)


@both
async def test_advised_rights_for_a_second_pool_keep_the_first_and_its_data_pool(site):
    first, data, second, foreign = map(site.pool, ("first", "data", "second", "foreign"))
    site.set_data_pool(first, data)
    site.allow(first, data)
    error = await refusal(site.connect(second))
    assert foreign not in error.detail
    site.follow(error)
    for pool in (first, second):
        await site.connect(pool)
        assert await site.write()


@both
@pytest.mark.parametrize("is_central", [False, True])
async def test_advised_rights_name_the_data_pool_whose_state_is_that_of_the_pool(site, is_central):
    pool, data = site.pool("vms"), site.pool("data")
    site.set_data_pool(pool, data, is_central=is_central)
    site.allow(pool)
    await site.connect(pool)  # disks from before the setting still work
    site.follow(await refusal(site.write()))
    await site.connect(pool)
    assert await site.write()
    assert not (await site.node.pools.probe(POOL)).is_full
    assert (await site.node.volumes.facts(POOL)).free_bytes
    site.fill(data)
    assert (await site.node.pools.probe(POOL)).is_full
    assert (await site.node.volumes.facts(POOL)).free_bytes == 0


@real
async def test_advised_rights_keep_a_right_to_read_and_replace_none_while_a_pool_is_silent(site, ceph):
    pool, images = site.pool("vms"), site.pool("images")
    site.key = ceph.add_user(site.user, osd=f"profile rbd-read-only pool={images}")
    error = await refusal(site.connect(pool))
    assert error.detail.endswith(f"osd 'profile rbd-read-only pool={images}, profile rbd pool={pool}'")
    ceph.command("osd pool create", pool="silent", pg_num=1, pool_type="erasure")  # it lacks OSDs
    try:
        error = await refusal(site.connect(pool))
    finally:
        ceph.command("config set", who="mon", name="mon_allow_pool_delete", value="true")
        ceph.run_as_admin("ceph osd pool rm silent silent --yes-i-really-really-mean-it")
    assert ("auth caps" in error.detail, "Keep them, and add: mon 'profile rbd" in error.detail) == (False, True)


@real
async def test_missing_data_pool_is_a_problem_of_the_space_and_leaves_the_disks_usable(site):
    site.allow(pool := site.pool("vms"))
    await site.connect(pool)
    disk = await site.node.new_disk()
    site.set_data_pool(pool, "gone")
    await site.connect(pool)
    assert not (await site.node.pools.probe(POOL)).is_full
    assert "names the pool gone" in (await site.node.volumes.facts(POOL)).problem
    await site.node.pools.open_trial(disk)
    assert await site.node.pools.write_trial(disk)


@real
async def test_job_from_before_a_change_of_the_user_still_opens_disks(site, ceph):
    await site.node.pools.connect(site.node.spec)
    disk = Rbd(await site.node.new_disk())
    of_job = qemu_address(disk)
    settings = replace(site.node.spec.settings, user=site.user)
    await site.node.pools.connect(replace(site.node.spec, settings=settings, key=ceph.add_user(site.user)))
    assert qemu_address(disk).options["user"] == site.user != of_job.options["user"]
    for address in (of_job, qemu_address(disk)):
        assert "16 MiB" in run_command(["qemu-img", "info", "-f", "raw", address.name], True, 60).stdout


@real
async def test_advised_commands_remove_the_lock_of_an_unknown_client(site, ceph):
    await site.node.pools.connect(site.node.spec)
    disk = await site.node.new_disk()
    await site.node.pools.open_trial(disk)
    assert await site.node.pools.write_trial(disk)
    image = f"vms/{Rbd(disk).image}"
    (lock,) = json.loads(ceph.run_as_admin(f"rbd lock ls {image} --format json"))
    ceph.run_as_admin(shlex.join(("rbd", "lock", "rm", image, lock["id"], lock["locker"])))
    assert not any(client.has_lock for client in await site.node.pools.clients(disk))


@real
@pytest.mark.soak
async def test_erasure_coded_pool_holds_the_data_after_the_steps_of_the_errors_and_of_the_manual(host, tmp_path):
    async with contextlib.AsyncExitStack() as stack:
        ceph = stack.enter_context(Ceph())
        for _ in range(2):
            ceph.add_osd()
        ceph.command("osd erasure-code-profile set", name="small", profile=["k=2", "m=1", "crush-failure-domain=osd"])
        ceph.add_pool("vms-data", pool_type="erasure", erasure_code_profile="small")
        site = Site(node := real_node(stack, tmp_path, ceph, host.uri), ceph)
        site.user, site.key = "gvm", ceph.key

        error = await refusal(site.connect("vms-data"))
        assert error.detail.replace("REPLICATED_POOL", "vms").endswith(advised("rbd config pool set"))
        ceph.run_as_admin(advised("rbd config pool set"))
        await site.connect("vms")
        assert (await node.volumes.facts(POOL)).problem.endswith(advised("ceph osd pool set"))
        ceph.run_as_admin(advised("ceph osd pool set"))
        assert (await refusal(site.write())).detail.endswith(advised("ceph auth caps client"))
        ceph.run_as_admin(advised("ceph auth caps client"))
        await site.connect("vms")

        disk = await node.new_disk(**image_file(tmp_path, b"image"))  # a linked clone
        with librbd.opened(ceph.admin, Rbd(disk).image, is_writable=True) as image:
            image.write(MIB, b"x" * 12 * MIB)
        await node.pools.rbd.snapshot([disk], "before")
        address = await node.pools.open_trial(disk)
        assert await node.pools.write_trial(disk)
        await node.pools.fence(POOL, [address], [disk])
        assert not await node.pools.write_trial(disk)
        await node.pools.close_trial(disk)

        ceph.command("osd pool set-quota", pool="vms-data", field="max_bytes", val=str(100 * MIB))
        await asyncio.to_thread(wait_until, lambda: site.stored("vms-data") >= 12 * MIB, 120, "the figures")
        facts = await node.volumes.facts(POOL)
        assert (facts.capacity_bytes, site.stored("vms") < MIB) == (100 * MIB, True)
        assert 70 * MIB < facts.free_bytes <= 88 * MIB
        ceph.command("osd pool set-quota", pool="vms-data", field="max_bytes", val=str(8 * MIB))
        await asyncio.to_thread(wait_until, lambda: "POOL_FULL" in ceph.command("health")["checks"], 120, "a full pool")
        assert ((await node.pools.probe(POOL)).is_full, (await node.volumes.facts(POOL)).free_bytes) == (True, 0)
        await node.volumes.remove(disk)
        assert not await node.has(disk)


@real
@pytest.mark.parametrize("has_cephx", [True, pytest.param(False, marks=pytest.mark.soak)])
async def test_first_steps_of_the_manual_give_a_pool_with_a_fence(host, tmp_path, has_cephx):
    async with contextlib.AsyncExitStack() as stack:
        ceph = stack.enter_context(Ceph(manager=False, has_cephx=has_cephx))
        ceph.command("auth rm", entity="client.gvm")
        for beginning in ("ceph auth get-or-create", "ceph config set mon"):
            ceph.run_as_admin(advised(beginning))
        user, key = parse_credentials("", (ceph.state / "gvm.keyring").read_text())
        files = [(ceph.state / "ceph.conf").read_text()]
        files += map(ceph.run_as_admin, ("ceph mon dump", "ceph config generate-minimal-conf"))
        assert {parse_monitors(text) for text in files} == {(ceph.monitor,)}
        node = real_node(stack, tmp_path, ceph, host.uri)
        if has_cephx:
            error = await refusal(node.pools.connect(node.spec))
            assert ceph.run_as_admin(error.detail.rpartition(": ")[2]).strip() == key
        await node.pools.connect(replace(node.spec, key=key, settings=replace(node.spec.settings, user=user)))
        disk = await node.new_disk(**image_file(tmp_path, b"image"))
        address = await node.pools.open_trial(disk)
        assert await node.pools.write_trial(disk)
        await node.pools.fence(POOL, [address], [disk])
        assert not await node.pools.write_trial(disk)
        await node.pools.release(POOL, [address])


ENTRY = {"addr": "v1:192.0.2.1:0/7", "until": "2037-01-01T00:00:00.000000+0000"}


@pytest.mark.parametrize("answer", [[ENTRY], {"blocklist": [ENTRY], "range_blocklist": [{"range": "192.0.2.0/24"}]}])
def test_blocklist_is_read_in_the_forms_of_old_and_new_releases(answer):
    assert fencing._blocklist(SimpleNamespace(command=lambda prefix: answer)) == {"192.0.2.1:0/7": 2037}
