"""What only the real driver ``Luns`` meets: the programs of the host, and commands that wait in the kernel."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.drivers.lun_hosts import KEYS, NODE, RealHosts, refused, two_real_hosts
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.lun_lab import SECOND_WWID
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab
A, B = KEYS


@pytest.fixture(scope="module")
def lab():
    with two_real_hosts() as started:
        yield started


@pytest.fixture
async def hosts(lab):
    real = RealHosts(lab)
    await real.create_pool()
    yield real
    await real.clean_up()


def in_host(host, code, **options):
    return host.shell(f"cd {CHECKOUT}; {sys.executable} - <<'END'\n{code}\nEND", **options)


async def test_host_neither_reads_nor_activates_what_is_on_the_lun(hosts):
    await hosts.add_volume(hosts.disk)
    host, group = hosts.host, hosts.pool.removeprefix("/dev/")
    host.shell(f"mkswap --quiet --label of-a-guest {hosts.disk}; udevadm trigger -s block -c change; udevadm settle")
    for device in (hosts.disk, hosts.gate):
        assert "ID_FS_TYPE" not in host.shell(f"udevadm info --query=property {device}")
    assert await hosts.a.deactivate(hosts.disk)
    host.shell(f"vgchange -aay; vgchange -ay; vgchange -ay {group}", check=False)
    assert await hosts.a.active_volumes(hosts.wwid) == {}
    assert host.run("vgs").stdout == ""
    assert host.run("test", "-e", hosts.disk, check=False).returncode


async def test_settings_of_the_hosts_lvm_do_not_apply(hosts):
    settings = 'devices/global_filter=["r|.*|"] devices/use_devicesfile=1 activation/volume_list=["system"]'
    files = "/etc/lvm/lvmlocal.conf /etc/lvm/devices/system.devices"
    hosts.host.shell(f"mkdir -p /etc/lvm/devices; touch {files}; echo '{settings}' >/etc/lvm/lvmlocal.conf")
    try:
        await hosts.add_volume(hosts.disk)
        assert hosts.write(hosts.disk, "works")
        assert hosts.host.shell("cat /etc/lvm/devices/system.devices") == ""
    finally:
        hosts.host.shell(f"rm {files}")


async def test_last_volume_ends_before_the_end_of_the_lun_and_growth_takes_only_zeroed_extents(hosts):
    a, wwid, gap = hosts.a, hosts.wwid, f"{hosts.other}-gap"
    hosts.host.shell("qemu-img create -qf qcow2 /run/image 4M; qemu-io -c 'write -qP 120 0 3' /run/image")
    await a.create_volume(hosts.disk, 8 * MIB, NODE)
    await a.activate([hosts.disk])
    await a.fill(hosts.spec(hosts.disk, base="/run/image", base_format="qcow2"))
    assert hosts.read(hosts.disk) == "xxx"
    for path in (gap, hosts.other):
        await hosts.add_volume(path)
    assert hosts.write(gap, "of another customer")
    zeroed_at = hosts.host.offset_of(hosts.other)
    assert [await a.deactivate(path) for path in (gap, hosts.other)] == [True, True]
    await a.remove_volume(gap)  # LVM would prefer these extents, which follow the disk
    with refused("volume-lost"):
        await a.absorb_volume(hosts.disk, hosts.other, 20 * MIB)
    with hosts.opened(hosts.disk, is_guest=True):
        for _ in range(2):
            await a.absorb_volume(hosts.disk, hosts.other, 16 * MIB)
    assert segments(hosts, hosts.disk)[1:] == [(zeroed_at, 8 * MIB)]

    await a.create_volume(hosts.other, (await a.read_group(wwid)).free_bytes, NODE)
    await a.activate([hosts.other])
    assert max(map(sum, segments(hosts, hosts.other))) == (await a.find(wwid)).size_bytes - 4 * MIB


def segments(hosts, path):
    rows = [line.split() for line in hosts.host.shell(f"dmsetup table $(readlink -f {path})").splitlines()]
    return [(int(row[4]) * 512, int(row[1]) * 512) for row in rows]


async def test_volumes_are_activated_together_and_listed_even_if_the_kernel_needs_a_larger_buffer(hosts):
    paths = [f"{hosts.disk}-{number}" for number in range(3)]
    for path in paths:
        await hosts.a.create_volume(path, MIB, NODE)
    await hosts.a.activate(paths)
    assert await hosts.a.active_volumes(hosts.wwid) == dict.fromkeys(paths, False)
    code = "from girginosvm.hypervisor.lun import mapper; mapper._FIRST_BUFFER_BYTES = 400; print(*mapper.names())"
    assert sorted(in_host(hosts.host, code).split()) == sorted(hosts.host.shell("dmsetup ls | cut -f1").split())


async def test_only_a_pool_of_this_lun_counts_as_one(hosts):
    a, wwid, host = hosts.a, hosts.wwid, hosts.host
    second = RealHosts(hosts.lab, SECOND_WWID)
    await a.write_note(wwid, "marker", "text")
    host.shell(f"dd if={hosts.device} of={second.device} bs=1M count=20 iflag=direct oflag=direct status=none")
    try:
        copy = await second.found()
        assert (copy.contents, copy.contents_detail) == ("data", f"girginosvm {wwid}")
        assert await a.read_notes(SECOND_WWID) == {}
    finally:
        await second.clean_up()

    # A creation that was interrupted has written no label yet.
    host.shell(f"dd if=/dev/zero of={hosts.device} bs=512 count=4 oflag=direct status=none")
    assert (await hosts.found()).contents == "pool"
    await a.create_group(wwid)
    assert (await a.read_group(wwid)).volumes == ()

    await a.remove_group(wwid)
    host.shell(f"echo data | dd of={hosts.device} bs=4096 seek=1000 conv=sync oflag=direct status=none")
    with refused("disk-not-empty", "unknown kind"):
        await a.create_group(wwid)
    with hosts.opened(hosts.device, is_guest=False):
        assert (await hosts.found()).is_in_use


async def test_next_agent_waits_for_a_killed_command_whose_write_is_on_its_way(hosts):
    host, array = hosts.host, hosts.lab.array
    array.delay_writes(120_000)
    creation = asyncio.create_task(hosts.a.create_volume(hosts.disk, MIB, NODE))
    await asyncio.to_thread(wait_until, array.waiting_writes, 30, "the write of lvcreate")
    host.shell("kill -9 $(pgrep --parent $(cat /run/luns.pid))")  # as systemd does when the agent ends
    host.restart_driver()
    await asyncio.gather(creation, return_exceptions=True)
    waiting = asyncio.create_task(hosts.a.wait_for_commands(hosts.wwid))
    await asyncio.wait({waiting}, timeout=2)
    was_waiting = not waiting.done()
    array.delay_writes(0)
    await waiting
    assert was_waiting
    assert (await hosts.b.read_group(hosts.wwid)).volumes == ()


async def test_lun_without_paths_delays_the_closing_of_its_gate_and_no_local_pool(hosts):
    a, wwid, host = hosts.a, hosts.wwid, hosts.host
    await hosts.add_volume(hosts.disk)
    host.shell("modprobe loop; truncate -s 32M /run/local; vgcreate -qq local $(losetup --find --show /run/local)")
    host.cut_paths()
    change = asyncio.create_task(a.finish_volume(hosts.disk))  # it has LVM's locks while it waits
    await asyncio.to_thread(host.wait_for_paths, 0)
    host.shell(f"dd if=/dev/zero of={hosts.disk} bs=4096 count=1 oflag=direct >/dev/null 2>&1 </dev/null & sleep 1")
    closing = asyncio.create_task(a.close_gate(wwid))
    local = (
        "import asyncio; from girginosvm.hypervisor.storage import lvm\n"
        "asyncio.run(lvm.create('/dev/local/disk', '', 4 << 20))\n"
        "print([volume.lv_name for volume in asyncio.run(lvm.list_volumes('local'))])\n"
        "asyncio.run(lvm.change('vgremove', '--yes', 'local'))"
    )
    assert await asyncio.to_thread(in_host, host, local, timeout=45) == "['disk']\n"
    assert ((await a.gate(wwid)).state, await a.active_volumes(wwid)) == ("open", {hosts.disk: True})
    assert (closing.done(), change.done()) == (False, False)
    host.restore_paths()
    await asyncio.gather(change, return_exceptions=True)
    await closing
    assert (await a.gate(wwid)).state == "closed"


async def test_question_and_fence_go_on_when_a_path_has_just_failed(hosts):
    for path in (1, 2):
        await hosts.b.register(hosts.wwid, B)
        hosts.host.cut_paths(path)
        assert (await hosts.a.read_reservation(hosts.wwid)).keys == (A, A, B, B)
        assert await hosts.a.preempt(hosts.wwid, A, B)
        await hosts.a.reset(hosts.wwid)
        await asyncio.to_thread(hosts.host.wait_for_paths, 1)
        await asyncio.to_thread(hosts.keep_paths, 2)


def restart_array(lab, *, has_tas):
    lab.array.report_aborts(has_tas)
    read = "dd if=$path of=/dev/null bs=4096 count=1 iflag=direct status=none"  # sg_turs can succeed before the login
    for host in lab.hosts:
        host.shell(f"for path in /dev/sd?; do until {read}; do sleep 0.2; done; done")


async def test_abilities_show_the_bit_tas_and_a_key_of_multipathd(hosts):
    restart_array(hosts.lab, has_tas=False)
    hosts.host.shell(
        "sed -i.old 's/^defaults {/&\\nreservation_key 0xabc/' /etc/multipath.conf; multipathd reconfigure"
    )
    try:
        wait_until(
            lambda: "abc" in hosts.host.shell(f"multipathd getprkey map {hosts.wwid}", check=False), 30, "the key"
        )
        found = await hosts.a.abilities(hosts.wwid)
    finally:
        restart_array(hosts.lab, has_tas=True)
        hosts.host.shell("mv /etc/multipath.conf.old /etc/multipath.conf; multipathd reconfigure")
    assert (found.reports_aborts, found.is_registered_by_multipath) == (False, True)


async def test_units_of_the_package_allow_each_step_and_only_the_service_can_fence(hosts):
    await hosts.b.remove_group(hosts.wwid)
    script = Path(__file__).with_name("luns_under_systemd.sh")
    done = hosts.host.run("bash", script, CHECKOUT, sys.executable, hosts.wwid, A, B, check=False, timeout=240)
    assert done.stdout.splitlines()[-2:] == ["without the service: pool-unavailable", "done"], done.stdout + done.stderr
    assert hosts.lab.array.keys() == {A}
