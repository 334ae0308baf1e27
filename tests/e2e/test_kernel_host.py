"""Virtual hosts with Debian's own kernel. All tests share two of them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts
from tests.support.lab.namespaces import LabError

pytestmark = [pytest.mark.lab, pytest.mark.soak]  # the tests of DRBD and LVM in `make test` use such hosts, too


@pytest.fixture(scope="module")
def hosts() -> Iterator[KernelHosts]:
    with KernelHosts(2) as hosts:
        yield hosts


def test_kernel_hosts_reach_each_other_until_link_is_cut(hosts: KernelHosts) -> None:
    one, other = hosts.hosts
    ping = ("ping", "-n", "-c1", "-W1")
    for address in (other.address, other.replication_address):
        one.run(*ping, address)
    hosts.switch.cut_replication(other.name)
    assert one.run(*ping, other.replication_address, check=False).returncode
    one.run(*ping, other.address)
    hosts.switch.restore_replication(other.name)
    one.run(*ping, other.replication_address)


def test_kernel_host_has_drbd_and_device_mapper(hosts: KernelHosts) -> None:
    host = hosts.hosts[0]
    host.run("modprobe", "--all", "drbd", "dm-thin-pool")
    assert "version: 8.4" in host.run("cat", "/proc/drbd").stdout
    host.run("dmsetup", "create", "half", "--table", f"0 4096 linear {DATA_DISKS[0]} 0")
    assert host.run("blockdev", "--getsize64", "/dev/mapper/half").stdout == f"{4096 * 512}\n"


def test_kernel_host_returns_output_and_exit_code(hosts: KernelHosts) -> None:
    host = hosts.hosts[0]
    done = host.run("sh", "-c", "cat; echo problem >&2; exit 3", check=False, stdin="x" * 100_000)
    assert (done.returncode, done.stdout, done.stderr) == (3, "x" * 100_000, "problem\n")
    assert host.run("no-such-program", check=False).returncode == 127


def test_modules_are_forked_from_one_process_and_fail_one_by_one(hosts: KernelHosts) -> None:
    def run(statement: str) -> str:
        arguments = ("--number=1", "--repeat=1", "--setup=import os", statement)
        return hosts.hosts[0].run_module("timeit", *arguments, timeout=120).stdout.splitlines()[0]

    show_server = "print(os.getppid(), open(f'/proc/{os.getppid()}/cmdline').read())"
    server = run(show_server)
    assert "tests.support.fork_server" in server
    with pytest.raises(LabError, match=r"(?s)exit 1\n.*ZeroDivisionError"):
        run("1 / 0")
    with pytest.raises(LabError, match="exit 137"):
        run("os.kill(os.getpid(), 9)")
    assert run(show_server) == server


def test_kernel_hosts_end_with_their_switch(hosts: KernelHosts) -> None:
    """Everything that a host consists of is in the switch's pid namespace, which ends with the tests."""
    assert {pid for host in hosts.hosts for pid in host.pids()} <= set(hosts.switch.pids())
