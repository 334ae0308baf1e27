"""The doctor's checks: a healthy node, and each problem by itself."""

from __future__ import annotations

import re
import shlex
from contextlib import ExitStack, closing
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, patch

import msgspec
import pytest

from girginosvm.cli import command_table, commands
from girginosvm.core.host.connection_types import KernelTable, PortRange
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.messages import Message, message
from girginosvm.features.backup.destination import key_state
from girginosvm.features.backup.destination.key_state import KeyState
from girginosvm.features.cluster.membership.service import OldKeys
from girginosvm.features.cluster.operation.service import RunningOperation
from girginosvm.features.monitoring.diagnostics import (
    backup_policy_checks,
    checks,
    cluster_checks,
    facts,
    node_checks,
    recovery_key_checks,
    restore_checks,
)
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import CheckMessage
from girginosvm.features.monitoring.diagnostics.responses import Check, Quorum, QuorumMember
from girginosvm.features.storage.pool.service import PoolReport
from tests.support.feature_engine import Engine

NEWEST_LEVEL = message("level.newest", level=1)
LEVEL_WAITS = message("level.waits", level=2, names=[message("level.name", name="n3")])


def quorum_member(
    name: str, *, lag: int | None = 0, reached: bool = True, panel: bool = True, vms: int = 0
) -> QuorumMember:
    return QuorumMember(
        name=name,
        role="leader" if name == "n1" else "voter",
        reached=reached,
        vms=vms,
        address=f"{name}:1995",
        panel=panel,
        api=f"{name}:1996",
        lag=lag,
        heard_ms=0,
        witness=False,
        drained=False,
        here=name == "n1",
        id=name,
    )


QUORUM_MESSAGE = CheckMessage("quorum.leads", {"leader": "n1", "here": 3, "voters": 3, "spare": 1})
QUORUM = Quorum(
    quorum=True,
    says=QUORUM_MESSAGE.text,
    code=QUORUM_MESSAGE.code,
    values=QUORUM_MESSAGE.values,
    node="n1",
    leader="n1",
    leader_age_ms=0,
    term=1,
    last_index=9,
    applied_index=9,
    voters=3,
    voters_reached=3,
    may_fail=1,
    members=[quorum_member("n1"), quorum_member("n2"), quorum_member("n3", lag=12)],
    by_hand=[],
)
JOURNAL = facts.Journal(
    segments=1,
    used_bytes=4 * MIB,
    disk_bytes=16 * MIB,
    truncated_bytes=0,
    slowest_flush_ms=9,
    current_flush_ms=0,
    error="",
)
DATABASE = facts.Database(2 * MIB, MIB, "", "", 400, "")
FILE_SYSTEM = facts.FileSystem(
    ("/var/lib/girginosvm/db", "/var/lib/girginosvm/raft"), 80 * GIB, 100 * GIB, free_inodes=5_000_000
)
CA = facts.Certificate("ca", "/var/lib/girginosvm/pki/ca.crt", 10, 3640)
SERVER = facts.Certificate("server", "/var/lib/girginosvm/pki/server.pem", 10, 80)
HYPERVISOR = facts.Hypervisor("9.0.0", "7.2.0", "kvm", "a guest ran")
POOL = PoolReport("default", 100 * GIB, 60 * GIB, 5, "")
NOW_MS, DAY_MS = 1_800_000_000_000, 86_400_000
IPV6_ONLY = SimpleNamespace(name="six", gateway6="2001:db8::1", cidr="", dns="[]", node="")
CONNECTIONS = "net.netfilter.nf_conntrack_max"
HEALTHY = Facts(
    quorum=QUORUM,
    journal=JOURNAL,
    database=DATABASE,
    file_systems=(FILE_SYSTEM,),
    certificates=(CA, SERVER),
    cluster_key_days=10,
    clock_offsets=(facts.ClockOffset("n2", 300, 520), facts.ClockOffset("n3", -900, 520)),
    hypervisor=HYPERVISOR,
    wrong_labels=(),
    apparmor=facts.AppArmor(),
    shutdown_units=facts.ShutdownUnits(True, ("shutdown", "ignore")),
    orphan_domains=(),
    replication=facts.Replication(),
    lacks_ipv6_name_server=True,
    kernel_tables=(KernelTable(CONNECTIONS, 1000, 1000, 799),),
    image_count=2,
    ports=(facts.Port(1996, "panel and API", is_listening=True), facts.Port(1995, "Raft", is_listening=True)),
    reconciler_errors=(),
    changed_settings=(),
    releases=facts.Releases({"n1": "0.1.0", "n2": "0.1.0"}, 1, NEWEST_LEVEL),
)

Changes = dict[str, Any]


def quorum(**changes: Any) -> Changes:
    return {"quorum": msgspec.structs.replace(QUORUM, **changes)}


def no_quorum(code: str, reason: str) -> Changes:
    return quorum(quorum=False, code=code, values={"why": reason})


def third_member(**changes: Any) -> Changes:
    return quorum(members=[*QUORUM.members[:2], quorum_member("n3", **changes)])


def journal(**changes: Any) -> Changes:
    return {"journal": msgspec.structs.replace(JOURNAL, **changes)}


def database(**changes: Any) -> Changes:
    return {"database": msgspec.structs.replace(DATABASE, **changes)}


def file_system(**changes: Any) -> Changes:
    return {"file_systems": (msgspec.structs.replace(FILE_SYSTEM, **changes),)}


def server(**changes: Any) -> Changes:
    return {"certificates": (CA, msgspec.structs.replace(SERVER, **changes))}


def certificate(days_left: int, *, ends_soon: bool) -> SimpleNamespace:
    valid_until_ms = NOW_MS + days_left * DAY_MS
    return SimpleNamespace(valid_until_ms=valid_until_ms, ends_soon=lambda _: ends_soon, names=(), created_index=1)


def center(days_left: int, *, ends_soon: bool = False) -> Changes:
    return {"get_certificate": certificate(days_left, ends_soon=ends_soon)}


def portal(days_left: int, *, ends_soon: bool = False, problem: str = "") -> Changes:
    account = SimpleNamespace(problem=problem)
    return {"get_order_plan": SimpleNamespace(certificate=certificate(days_left, ends_soon=ends_soon), account=account)}


def ca(**changes: Any) -> Changes:
    return {"certificates": (msgspec.structs.replace(CA, **changes), SERVER)}


def hypervisor(**changes: Any) -> Changes:
    return {"hypervisor": msgspec.structs.replace(HYPERVISOR, **changes)}


def firewall(**changes: Any) -> Changes:
    return {"host_firewall": facts.HostFirewall(**changes)}


def replication(**changes: Any) -> Changes:
    return {"replication": msgspec.structs.replace(facts.Replication(), **changes)}


def pool(**changes: Any) -> Changes:
    return {"reported_pools": (msgspec.structs.replace(POOL, **changes),)}


def orphan(expected_node: str, *, is_running: bool = True) -> Changes:
    vm = "11111111-2222-4333-8444-555555555555"
    return {"orphan_domains": (facts.OrphanDomain(vm, "web-11111111", is_running, expected_node),)}


def clock_offset(offset_ms: int) -> Changes:
    return {"clock_offsets": (facts.ClockOffset("n2", 300, 520), facts.ClockOffset("n3", offset_ms, 520))}


def operation(minutes: int) -> Changes:
    return {
        "running_operations": (RunningOperation("op1", "vm.create", "web01", "building", NOW_MS - minutes * 60_000),)
    }


# Changed facts, and the check, its state and a part of its text that they lead to.
PROBLEMS: list[tuple[Changes, str, str, str]] = [
    (hypervisor(acceleration="tcg", lacks_kvm=True), "libvirt", "warn", "no VM is started without it"),
    (hypervisor(acceleration="tcg", lacks_kvm=True, has_lost_kvm=True), "libvirt", "fail", "KVM has worked"),
    ({"guest_storage": facts.GuestStorage((("/srv/vms", ("n2", "n3")),))}, "pool", "warn", "/srv/vms, too: n2, n3"),
    ({"guest_storage": facts.GuestStorage(lacks_rule=True)}, "pool", "warn", "udev rule"),
    ({"guest_storage": facts.GuestStorage(holders=(("md127", "a"), ("md127", "b")))}, "pool", "warn", "a: md127"),
    (firewall(dropped_ports=(("ufw", (PortRange("tcp", 7789, 7988),)),)), "ports", "warn", "ports: 7789-7988/tcp"),
    (firewall(is_flushed=True), "ports", "warn", "nftables.service deletes all rules"),
    ({"agent_error": "no agent answers"}, "agent", "fail", "no agent answers"),
    (no_quorum("quorum.notice", "it was removed"), "raft", "fail", "removed"),
    (
        no_quorum("quorum.halted", "the disk is full"),
        "raft",
        "fail",
        "its data is out of date: the disk is",
    ),
    (no_quorum("quorum.lacking", "a snapshot is being copied"), "raft", "fail", "a snapshot is being copied"),
    ({"removed_notice": "it was removed"}, "raft", "fail", "it was removed"),
    (
        {"split_notice": "there are two clusters"} | third_member(reached=False),
        "raft",
        "fail",
        "there are two clusters",
    ),
    (third_member(reached=False), "raft", "warn", "unreachable: n3"),
    (quorum(leader_age_ms=1_000), "raft", "warn", "last contact with the leader was 1.0 s ago"),
    (third_member(panel=False), "raft", "warn", "n3: the Raft port is reachable, but the API port is not"),
    (third_member(lag=201), "lag", "warn", "n3 is 201 changes behind the leader"),
    ({"unapplied_entries": 201}, "lag", "warn", "this node has 201 changes still to apply"),
    (journal(error="cannot write the Raft log"), "journal", "fail", "cannot write the Raft log"),
    (journal(current_flush_ms=3_000), "journal", "fail", "hanging for 3 s"),
    (journal(slowest_flush_ms=500), "journal", "warn", "took 500 ms"),
    (journal(disk_bytes=2 * GIB + 1), "journal", "warn", "it is not compacted"),
    (database(error="row 7 missing from index"), "database", "fail", "row 7 missing from index"),
    (database(wal_bytes=512 * MIB + 1), "database", "warn", "write-ahead log"),
    (database(event_log_error="the event log was altered"), "history", "fail", "was altered"),
    (file_system(free_bytes=64 * MIB - 1), "disk", "fail", "64.0 MiB of 100 GiB free"),
    (file_system(free_bytes=GIB - 1), "disk", "warn", "free for /var/lib/girginosvm (db, raft)"),
    (file_system(free_bytes=5 * GIB - 1), "disk", "warn", "free for"),
    (file_system(free_inodes=99), "disk", "fail", "only 99 inodes are free"),
    (server(days_left=25), "certificate", "warn", "this node's certificate expires in 25 days and was not renewed"),
    (server(days_left=0), "certificate", "fail", "expired 0 days ago"),
    ({"key_state": KeyState("k1", False)}, "recovery key", "warn", "no copy"),
    ({"key_state": KeyState("k1", True, ("n4",))}, "recovery key", "warn", "n4"),
    ({"old_keys": OldKeys(removed=("n4",), waits=("n3",))}, "cluster key", "fail", "still accepted (n4)"),
    (server(problem="no PEM"), "certificate", "fail", "this node's certificate cannot be read: no PEM"),
    (center(days_left=20, ends_soon=True), "center certificate", "warn", "centers expires in 20 days"),
    (center(days_left=-1, ends_soon=True), "center certificate", "fail", "expired 1 days ago: browsers no longer"),
    ({"removed_since": ("n4",)}, "center certificate", "warn", "private key of the centers' certificate: n4"),
    ({"public_hosts": ("b.example",)}, "center certificate", "warn", "not valid for b.example"),
    (
        {"get_certificate": None, "get_account": SimpleNamespace(problem="no CA answers")},
        "center certificate",
        "warn",
        "no CA answers",
    ),
    (portal(-1, ends_soon=True, problem="no CA"), "portal certificate", "warn", "no CA"),
    (portal(9, ends_soon=True), "portal certificate", "warn", "been renewed"),
    (ca(days_left=60), "certificate", "warn", "the cluster's CA certificate expires in 60 days"),
    (ca(days_left=-3), "certificate", "fail", "the cluster's CA certificate expired 3 days ago"),
    (clock_offset(5_600), "clock", "warn", "the clock of n3 is 5 s ahead of this node's"),
    (clock_offset(-61_000), "clock", "fail", "the clock of n3 is 60 s behind this node's"),
    ({"log_ahead_ms": 600_000}, "clock", "warn", "the cluster's time is 10 min ahead of this node's clock"),
    ({"log_ahead_ms": 600_000, "clock_offsets": ()}, "clock", "warn", "leader once started with a wrong clock"),
    (hypervisor(problem="libvirt is away"), "libvirt", "fail", "libvirt is away"),
    (hypervisor(libvirt=""), "libvirt", "fail", "libvirt does not respond"),
    (hypervisor(qemu=""), "libvirt", "fail", "QEMU is not installed"),
    (
        hypervisor(acceleration="tcg", acceleration_reason="no /dev/kvm"),
        "libvirt",
        "warn",
        "without hardware acceleration: no /dev/kvm",
    ),
    (orphan("n3"), "machines", "fail", "running on this host, but belongs to n3: the VM may be running twice"),
    (orphan(""), "machines", "fail", "running on this host, but the cluster does not know it: it is not managed"),
    (
        orphan("n3", is_running=False),
        "machines",
        "warn",
        "defined on this host, but belongs to n3",
    ),
    (orphan("", is_running=False), "machines", "warn", "the cluster does not know it"),
    (
        {"wrong_labels": (facts.WrongLabel("/srv/vms", "var_t", "virt_image_t"),)},
        "selinux",
        "fail",
        "/srv/vms has the SELinux type var_t instead of virt_image_t",
    ),
    ({"apparmor": facts.AppArmor(is_enabled=False)}, "apparmor", "warn", "AppArmor is off"),
    ({"apparmor": facts.AppArmor(is_used_by_libvirt=False)}, "apparmor", "warn", "guests are not confined"),
    ({"apparmor": facts.AppArmor(missing_rules=("/etc/a",))}, "apparmor", "fail", "/etc/a is missing"),
    ({"apparmor": facts.AppArmor(unconfined=("db", "web"))}, "apparmor", "warn", "AppArmor profile: db, web"),
    ({"apparmor": facts.AppArmor(denied=("old", "new"))}, "apparmor", "warn", "in the last hour: new"),
    (
        {"network_problems": (("lab", "eth7 exists, but is not a bridge"),)},
        "network",
        "fail",
        "network lab is not set up on this node: eth7 exists",
    ),
    ({"oversized_user_data": ("db", "web")}, "database", "warn", "it stays in use: db, web"),
    ({"all_networks": (IPV6_ONLY,)}, "network", "warn", "network six has only IPv6"),
    ({"nested_vlans": (("public", "bond0.10"),)}, "network", "warn", "inside of the host's own VLAN on bond0.10"),
    ({"leased_address": "192.0.2.11"}, "network", "warn", "the address 192.0.2.11 of this node is a DHCP lease"),
    ({"oversized_firewalls": (("db", 21_000), ("web", 36_009))}, "network", "warn", "db, web; the largest has 36,009"),
    (replication(problem="the DRBD module is missing"), "replication", "fail", "the DRBD module is missing"),
    (replication(next_boot_problem="no module"), "replication", "warn", "after the next reboot"),
    ({"names_of_separated_vms": ("web01",)}, "replication", "warn", "not known to be equal: web01"),
    (replication(separated=("web01",)), "replication", "warn", "not known to be equal: web01"),
    (pool(problem="/srv/vm is not mounted"), "pool", "fail", "pool default: /srv/vm is not mounted"),
    (pool(free_bytes=GIB - 1), "pool", "fail", "pool default is full"),
    (pool(free_bytes=5 * GIB - 1), "pool", "warn", "less than the reserve of 5 %"),
    (
        {"unknown_images": ("/images/a.qcow2",)},
        "images",
        "warn",
        "image files on this node that belong to no image of the cluster (1): /images/a.qcow2",
    ),
    ({"missing_images": ("debian-12",)}, "images", "fail", "the file of 1 image is missing on this node: debian-12"),
    ({"ports": (facts.Port(1995, "Raft", is_listening=False),)}, "ports", "fail", "closed: 1995 (Raft)"),
    (operation(minutes=15), "operations", "warn", "vm.create of web01, running for 15 minutes: building"),
    ({"unresponsive_nodes": ("n3",)}, "nodes", "warn", "unreachable, or no report for more than three minutes: n3"),
    (
        {"unresponsive_nodes": ("n3",)} | third_member(vms=2),
        "nodes",
        "warn",
        "more than three minutes: n3; VMs there: 2 (n3). Their state is unknown. Only protected VMs are started on",
    ),
    (
        {"releases": facts.Releases({"n1": "0.2.0", "n2": "", "n3": "0.1.0", "n4": "0.2.0"}, 1, LEVEL_WAITS)},
        "releases",
        "warn",
        "the nodes run different releases (n3: 0.1.0; n1, n4: 0.2.0; n2: ?); feature level 2 waits for n3",
    ),
    ({"shutdown_units": facts.ShutdownUnits(False)}, "shutdown", "warn", "would cut the power of its guests"),
    ({"shutdown_units": facts.ShutdownUnits(True, ("suspend", "ignore"))}, "shutdown", "warn", "ON_SHUTDOWN=suspend"),
    ({"shutdown_units": facts.ShutdownUnits(True, ("shutdown", "start"))}, "shutdown", "warn", "ON_BOOT=start"),
    ({"kernel_tables": (KernelTable(CONNECTIONS, 999, 1000),)}, "network", "warn", "nf_conntrack_max is only 999"),
    ({"kernel_tables": (KernelTable(CONNECTIONS, 1000, 1000, 800),)}, "network", "warn", "800 of 1,000 entries"),
    ({"late_policies": (("nightly", 3, False),)}, "backup policies", "warn", "nightly without a recent backup: 3"),
    ({"late_policies": (("nightly", 0, True),)}, "backup policies", "warn", "no recent backup of the center"),
    ({"own_disk_policies": (("nightly", "usb"),)}, "backup policies", "warn", "destination usb is on a local disk"),
    (
        {"failing_policy_destinations": (SimpleNamespace(said=Message("nas is full"), command="backup scan nas"),)},
        "backup policies",
        "warn",
        "nas is full",
    ),
    ({"tokens_without_expiry": ("billing",)}, "tokens", "warn", "billing"),
    ({"token_weakness": "it has 4 characters"}, "tokens", "fail", "is not safe: it has 4 characters"),
    ({"reconciler_errors": ("network: bridge br0 cannot be made",)}, "work", "warn", "bridge br0 cannot be made"),
    ({"changed_settings": ("port",)}, "settings", "warn", "changed since the service started: port"),
    ({"settings_problem": "unknown settings: prot"}, "settings", "fail", "would not start again"),
]


# What the database of a healthy node has beyond an empty one, by the function that a check asks.
HEALTHY_ROWS = {
    **center(60),
    **portal(60),
    **pool(),
    **operation(minutes=2),
    "key_state": KeyState("k1", True),
    "names_of_vms_with_copy": ("db", "web01"),
    "late_policies": (),
}
ASKING = (
    cluster_checks,
    cluster_checks.certificates,
    node_checks,
    recovery_key_checks,
    restore_checks,
    backup_policy_checks,
)


def run(changes: Changes, *, is_routine: bool = False) -> list[Check]:
    """Run all checks. A change is a field of ``Facts``, or the answer of a function that reads the database."""
    of_host = {name: value for name, value in changes.items() if name in Facts.__struct_fields__}
    with closing(Engine(level=1)) as engine, ExitStack() as patches:
        for name, answer in (HEALTHY_ROWS | changes).items():
            modules = [module for module in ASKING if hasattr(module, name) and name not in of_host]
            assert modules or name in of_host, name
            for module in modules:
                patches.enter_context(patch.object(module, name, Mock(return_value=answer)))
        found = msgspec.structs.replace(HEALTHY, **of_host)
        return checks.run_checks(facts.Situation(engine.reader, "n1", NOW_MS, found, is_routine))


def find_check(results: list[Check], name: str) -> Check:
    """The worst result of this check."""
    return next(result for result in results if result.name == name)


def test_healthy_node_has_only_good_results_without_advice() -> None:
    results = run({})
    assert [result for result in results if result.state != "ok" or result.next] == []
    assert checks.worst_state(results) == "ok"
    assert {result.name for result in results} == {name for _, name, _, _ in PROBLEMS} - {"agent"} | {"cluster key"}


def test_rehearsal_is_not_advised_to_lock_its_original_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        key_state, "current_key", lambda _: SimpleNamespace(id="k1", confirmed_at_ms=1, created_index=1)
    )
    monkeypatch.setattr(key_state, "removed_since", lambda *_: ("n1",))
    with closing(Engine()) as engine:
        assert key_state.key_state(engine.reader).known_to == ("n1",)
        monkeypatch.setattr(key_state, "is_rehearsal", lambda _: True)
        changes = {"key_state": key_state.key_state(engine.reader), "removed_since": ("n1",), "is_rehearsal": True}
    assert [result.code for result in run(changes) if result.state != "ok"] == ["restore.rehearsal"]


def test_routine_run_finds_failures_and_leaves_slow_warnings_out() -> None:
    changes = pool(problem="not mounted") | operation(minutes=15) | {"oversized_firewalls": (("db", 21_000),)}
    assert [result.name for result in run(changes) if result.state != "ok"] == ["pool", "network", "operations"]
    assert [result.name for result in run(changes, is_routine=True) if result.state != "ok"] == ["pool"]


def test_second_site_that_is_not_ready_gets_a_warning() -> None:
    check = find_check(run({"unready_sites": ("far",)}), "second site")
    assert (check.state, check.next) == ("warn", "girginosvm backup site status far")


def test_removed_node_is_not_advised_to_upgrade_others() -> None:
    results = run(
        {"removed_notice": "it was removed", "releases": facts.Releases({"n1": "2", "n2": ""}, 1, LEVEL_WAITS)}
    )
    assert [result.name for result in results if result.state != "ok"] == ["raft"]


@pytest.mark.parametrize(("changes", "name", "state", "text"), PROBLEMS, ids=lambda value: str(value)[:40])
def test_problem_gives_one_bad_result_with_text_and_advice(changes: Changes, name: str, state: str, text: str) -> None:
    results = run(changes)
    bad = [result for result in results if result.state != "ok"]
    assert [(result.name, result.state) for result in bad] == [(name, state)]
    assert results[0] == bad[0]  # the worst first
    assert text in bad[0].says
    assert bad[0].next
    assert checks.worst_state(results) == state


@pytest.mark.parametrize(
    "changes",
    [
        quorum(leader_age_ms=999),
        third_member(lag=200),
        journal(current_flush_ms=2_999),
        journal(slowest_flush_ms=499),
        file_system(free_bytes=5 * GIB),
        file_system(free_inodes=None),
        server(days_left=26),
        ca(days_left=61),
        clock_offset(5_519),
        pool(free_bytes=5 * GIB),
        operation(minutes=14),
    ],
    ids=lambda value: str(value)[:40],
)
def test_value_just_within_limit_is_good(changes: Changes) -> None:
    assert {result.state for result in run(changes)} == {"ok"}


@pytest.mark.parametrize(
    ("platform", "advice"), [("almalinux", "dnf install qemu-kvm"), ("debian", "apt install qemu-system-x86")]
)
def test_advice_names_the_packages_of_the_platform(platform: str, advice: str) -> None:
    assert run(hypervisor(qemu="") | {"platform": platform})[0].next == advice


def test_no_advice_on_debian_names_a_program_of_almalinux() -> None:
    advice = " ".join(run(changes | {"platform": "debian"})[0].next for changes, *_ in PROBLEMS)
    assert "libvirtd.socket" in advice
    assert [word for word in ("dnf", "virtqemud", "chronyd", "sysconfig") if word in advice] == []


def test_missing_facts_give_no_results() -> None:
    assert checks.run_checks(Facts()) == []
    assert [result.code for result in checks.run_checks(Facts(cluster_key_days=3))] == ["key.age"]
    assert checks.worst_state([]) == "ok"


def test_truncated_journal_end_is_reported_as_good() -> None:
    result = find_check(run(journal(truncated_bytes=120)), "journal")
    assert (result.state, "incomplete write of 120 bytes" in result.says) == ("ok", True)


def test_failure_is_listed_before_warning() -> None:
    results = run(third_member(reached=False) | database(error="torn page"))
    assert [result.state for result in results[:3]] == ["fail", "warn", "ok"]
    assert checks.worst_state(results) == "fail"


def test_advice_contains_only_existing_commands() -> None:
    known = (*command_table.COMMANDS, *commands.LOCAL_COMMANDS)
    for changes, *_ in PROBLEMS:
        for result in run(changes):
            for command in re.findall(r"girginosvm [a-z][^;,]*", result.next):
                if result.next.split(command)[0].endswith(("status ", "-u ", "restart girginosvm-raft ")):
                    continue  # the systemd unit of that name
                assert commands.match_command(known, shlex.split(command)[1:])[0] is not None, command


def test_directories_without_common_parent_are_listed_in_full() -> None:
    result = find_check(run(file_system(directories=("/var/lib/girginosvm/db", "/srv/images"))), "disk")
    assert result.says == "80 GiB of 100 GiB free for /var/lib/girginosvm/db, /srv/images"


def test_single_node_has_no_lag_and_clock_results() -> None:
    alone = quorum(members=QUORUM.members[:1], voters=1, may_fail=0) | {"clock_offsets": ()}
    assert {"lag", "clock"} & {result.name for result in run(alone)} == set()
