"""The unit that shuts guests down, with guests that make it difficult, on a host with systemd, libvirt and QEMU."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab import installable
from tests.support.lab.almalinux_host import AlmaLinuxHost, build_requirements
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.lab

UNIT = "girginosvm-guests"
UNMANAGED = """
<domain type='qemu'>
  <name>theirs</name><memory unit='MiB'>32</memory><os><type arch='x86_64' machine='q35'>hvm</type></os>
</domain>"""


@pytest.fixture(scope="module")
def node(tiny: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[AlmaLinuxHost]:
    """An installed node. Its image ``blank`` has no system, so such a guest never reacts to a request."""
    folder = tmp_path_factory.mktemp("packages")
    package, blank = installable.build_package(folder), folder / "blank.qcow2"
    installable.run("qemu-img", "create", "-f", "qcow2", blank, "16M")
    with Switch() as switch, AlmaLinuxHost(switch=switch) as host:
        host.install(*build_requirements(folder / "requirements", package), package)
        host.start_services({"tiny": tiny, "blank": blank})
        for image in ("tiny", "blank"):
            host.girginosvm("image", "pull", image)
        host.run("virsh", "define", "/dev/stdin", stdin=UNMANAGED)
        host.run("virsh", "start", "theirs")
        yield host


def create(node: AlmaLinuxHost, name: str, image: str) -> str:
    """Create a running VM, and return its name in libvirt."""
    node.girginosvm("vm", "create", name, "--image", image, "--memory", "128")
    return f"{name}-{node.wait_for_vm(name, 'running')['id'][:8]}"


def last_events(node: AlmaLinuxHost) -> dict[str, str]:
    """What the unit has last logged about each guest."""
    lines = node.run("sh", "-c", f"journalctl --sync && journalctl -o cat -u {UNIT}").stdout.splitlines()
    entries = [json.loads(line) for line in lines if line.startswith("{")]
    return {entry["vm"]: entry["event"] for entry in entries if "vm" in entry}


def shorten_timeout(node: AlmaLinuxHost) -> None:
    file, line = node.files / "etc/girginosvm/girginosvm.toml", 'shutdown_timeout = "3s"\n'
    file.write_text(file.read_text().replace(line, "") + line)


def shutdown_checks(node: AlmaLinuxHost) -> list[str]:
    report = json.loads(node.run("girginosvm", "doctor", "-f", "json", check=False).stdout)
    return [check["code"] for check in report["checks"] if check["name"] == "shutdown"]


def test_guest_that_is_paused_while_booting_is_shut_down_and_stays_off_until_the_unit_starts(
    node: AlmaLinuxHost,
) -> None:
    web = create(node, "web", "tiny")
    node.run("virsh", "suspend", web)
    assert shutdown_checks(node) == ["shutdown.ok"]

    node.run("systemctl", "stop", UNIT, timeout=200)
    assert last_events(node) == {web: "guest.off"}
    assert node.wait_for_vm("web", "starting")["state_reason"] == "host shutdown"
    assert shutdown_checks(node) == ["shutdown.inactive"]
    assert node.run("virsh", "list", "--name").stdout.split() == ["theirs"]

    node.run("systemctl", "start", UNIT)
    node.wait_for_vm("web", "running")
    node.girginosvm("vm", "stop", "web", "--force")


def test_late_guests_are_powered_off_without_agent_and_raft_and_start_after_the_boot(node: AlmaLinuxHost) -> None:
    deaf, hung = (create(node, name, "blank") for name in ("deaf", "hung"))
    shorten_timeout(node)
    node.run("systemctl", "stop", "girginosvm", "girginosvm-raft")
    node.run("kill", "-STOP", (node.files / f"run/libvirt/qemu/{hung}.pid").read_text())

    node.shut_down()
    node.start()
    events = last_events(node)
    assert [events[name] for name in (deaf, hung, "theirs")] == [*["guest.powered-off"] * 2, "guest.still-on"]
    # The list cannot show that they have started: until the agent's first report it has the state from before the boot.
    wait_until(lambda: {deaf, hung} <= set(node.run("virsh", "list", "--name").stdout.split()), 60, "both guests")
    for name in ("deaf", "hung"):
        node.wait_for_vm(name, "running")
    assert sorted(node.run("virsh", "list", "--name").stdout.split()) == [deaf, hung]


@pytest.mark.soak
def test_agent_is_asked_for_moves_before_and_after_the_guests_go_off(node: AlmaLinuxHost) -> None:
    """Its answers show that systemd stops it only after the unit."""
    shorten_timeout(node)
    create(node, "last", "blank")
    node.shut_down()
    node.start()
    lines = node.run("journalctl", "-o", "cat", "-u", UNIT).stdout.splitlines()
    events = [json.loads(line)["event"] for line in lines if line.startswith("{")]
    since_first_answer = events[events.index("vms.moving") :]
    assert (events.count("vms.moving"), events[-1], "vms.not-moved" in events) == (2, "vms.moving", False)
    assert "guest.powered-off" in since_first_answer
