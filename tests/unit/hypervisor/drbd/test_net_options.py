"""DRBD 8.4 gets new options only while its connection is established. ``Kernel`` fails where the real one can crash."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.drbd import (
    backing,
    connections,
    kernel_module,
    net_options,
    replicas,
    resources,
    roles,
    volumes,
)
from girginosvm.hypervisor.process import ProcessResult

NODES = (ReplicaNode("n1", 0, "192.0.2.1"), ReplicaNode("n2", 1, "192.0.2.2"))
SPEC = ReplicaSpec(vm="v", node="n1", nodes=NODES, port=7789, secret="s", disks=(ReplicaDisk(0, 100, "/v.raw", 4096),))
RESET = "/usr/lib/drbd/drbdsetup-84 net-options ipv4:192.0.2.1:7789 ipv4:192.0.2.2:7789 --set-defaults --protocol=C\n"


class Kernel:
    """One resource, and the programs that change it."""

    def __init__(self) -> None:
        self.connection, self.two_primaries, self.refuses_connect = "WFConnection", False, False
        self.changes: list[str] = []

    def status(self) -> str:
        connection = f"exists connection name:v conn-name:peer connection:{self.connection}\n"
        disk = "exists device name:v volume:0 disk:UpToDate\n"
        return "exists resource name:v role:Primary\n" + ("" if self.connection == "StandAlone" else connection) + disk

    async def run(self, program: str, *argv: str, **_: object) -> ProcessResult:
        command, *options = argv[2:] if program == "drbdadm" else argv
        answers = {
            "events2": self.status(),
            "show": "allow-two-primaries yes;" * self.two_primaries,
            "--dry-run": RESET * self.two_primaries,
        }
        if command in answers:
            return ProcessResult(0, answers[command], "", 0)
        if command == "adjust":
            command = "connect" if self.connection == "StandAlone" else "net-options" * self.two_primaries
        return ProcessResult(self._change(command, options) if command else 0, "", "", 0)

    def _change(self, command: str, options: list[str]) -> int:
        if command == "disconnect":
            assert "--force" in options, "a host would write on without the other one"
            if self.connection == "StandAlone":
                return 10
            self.connection, self.two_primaries = "StandAlone", False
        elif command == "connect" and self.refuses_connect:
            return 10
        else:
            assert self.connection == {"connect": "StandAlone", "net-options": "Connected"}[command]
            self.connection = "WFConnection" if command == "connect" else self.connection
            self.two_primaries = "--allow-two-primaries=yes" in options
        self.changes.append(command)
        return 0


@pytest.fixture
def kernel(monkeypatch):
    kernel = Kernel()

    async def read_status(*_):
        return kernel.status()

    async def unchanged(disk, *_):
        return disk

    for module in (connections, net_options, resources, roles):
        monkeypatch.setattr(module, "run", kernel.run)
    monkeypatch.setattr(resources, "run_checked", read_status)
    monkeypatch.setattr(kernel_module, "loaded_version", lambda: 8)
    monkeypatch.setattr(volumes, "fit", unchanged)
    monkeypatch.setattr(backing, "attach", unchanged)
    return kernel


@pytest.fixture
def driver(tmp_path):
    driver = replicas.DrbdReplicas(tmp_path)
    driver._resources.write(SPEC, complete=False)
    return driver


@pytest.mark.parametrize("allowed", [True, False])
@pytest.mark.parametrize(
    ("connection", "changes"), [("Connected", ["net-options"]), ("WFConnection", ["disconnect", "connect"])]
)
async def test_two_primaries_change_once_and_never_in_a_handshake(kernel, driver, connection, changes, allowed):
    kernel.connection, kernel.two_primaries = connection, not allowed
    for _ in range(2):
        await driver.allow_two_primaries("v", allowed=allowed)
    assert (kernel.changes, kernel.two_primaries, kernel.connection) == (changes, allowed, connection)


@pytest.mark.parametrize(
    ("connection", "two_primaries", "changes"),
    [
        ("Connected", True, ["net-options"]),
        ("WFConnection", True, ["disconnect", "connect"]),
        ("WFConnection", False, []),
    ],
)
async def test_adjustment_changes_no_options_in_a_handshake(kernel, driver, connection, two_primaries, changes):
    kernel.connection, kernel.two_primaries = connection, two_primaries
    await driver.ensure(SPEC)
    assert (kernel.changes, kernel.two_primaries, kernel.connection) == (changes, False, connection)


async def test_connection_that_is_off_stays_off(kernel, driver):
    kernel.connection = "StandAlone"
    await driver.allow_two_primaries("v", allowed=True)
    assert kernel.changes == []


@pytest.mark.parametrize(("is_taken_over", "connection"), [(False, "WFConnection"), (True, "StandAlone")])
async def test_failed_connection_is_repeated_unless_a_takeover_has_cut_it(kernel, driver, is_taken_over, connection):
    kernel.two_primaries = kernel.refuses_connect = True
    with pytest.raises(HostError):
        await driver.allow_two_primaries("v", allowed=False)
    kernel.refuses_connect = False
    if is_taken_over:
        await driver.disconnect("v")
    await driver.allow_two_primaries("v", allowed=False)
    assert kernel.connection == connection


@pytest.mark.parametrize("adjusts", [False, True])
async def test_renewed_connection_is_never_observed_as_off(kernel, driver, monkeypatch, adjusts):
    seen = []

    async def run_and_observe(*argv, **options):
        result = await kernel.run(*argv, **options)
        seen.append((kernel.connection, (await driver.observe())[0].connection))
        return result

    monkeypatch.setattr(resources, "run", run_and_observe)
    kernel.two_primaries = True
    await (driver.ensure(SPEC) if adjusts else driver.allow_two_primaries("v", allowed=False))
    assert set(seen) == {("StandAlone", "connecting"), ("WFConnection", "connecting")}
    kernel.connection = "StandAlone"
    assert (await driver.observe())[0].connection == "off"
