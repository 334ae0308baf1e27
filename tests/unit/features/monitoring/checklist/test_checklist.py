"""A line of the checklist is green only while it protects, and each open one names its next step."""

import shlex
from collections.abc import Iterator
from contextlib import closing

import pytest

from girginosvm.cli.command_table import COMMANDS as CLI_COMMANDS
from girginosvm.cli.parsing.aliases import CREATE_OR_CHANGE
from girginosvm.core.access import Role
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.command_names import shown_name
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.administration.licence.commands import DisableModule, EnableModule, SetLicence, SetVendorKey
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.destination.key_commands import RecordKeyConfirmation, SetKeyRotation
from girginosvm.features.backup.destination.service import new_key
from girginosvm.features.backup.policy.commands import RunBackupPolicy
from girginosvm.features.backup.policy.status import late_policies
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.ha.failover.queries import SummarizeHa
from girginosvm.features.monitoring.alert.commands import ChangeAlertRule, SilenceAlerts
from girginosvm.features.monitoring.alert_channel.commands import StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.deliveries import ReportAlertChannel
from girginosvm.features.monitoring.checklist import failover_line
from girginosvm.features.monitoring.checklist.commands import DismissChecklistLine, RestoreChecklistLine
from girginosvm.features.monitoring.checklist.queries import ShowChecklist
from girginosvm.features.monitoring.checklist.responses import ChecklistLine
from girginosvm.features.monitoring.checklist.texts import COMMANDS, TEXTS
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Viewpoint
from tests.panel.test_translations import catalogue, scripts
from tests.support.alert_channels import add_channel
from tests.support.feature_engine import NODE, Engine
from tests.support.incident_records import lose
from tests.support.licences import PUBLIC_KEY, licence_file
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.policy_cluster import DAY_MS, PolicyCluster
from tests.support.recorded_restore_tests import end_test
from tests.support.replica_records import create_members, protect, replicate, report_copy, run_vm


@pytest.fixture
def engine() -> Iterator[Engine]:
    with closing(Engine()) as engine:
        engine.furnish()
        yield engine


@pytest.fixture
def cluster(engine: Engine) -> PolicyCluster:
    """The VM "web" and the center have a backup on a network file system."""
    cluster = PolicyCluster(engine, shared=True)
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True)
    cluster.run_window()
    return cluster


def lines(engine: Engine) -> dict[str, ChecklistLine]:
    return {line.name: line for line in ShowChecklist().fetch(engine.reader).checklist}


def told(engine: Engine, name: str) -> tuple[str, str, str]:
    line = lines(engine)[name]
    return line.state, line.code.removeprefix(f"{name}."), line.step


def wait(cluster: PolicyCluster, days: int) -> None:
    """Let time pass. The database learns of it with the next entry of the log."""
    cluster.wait(days * DAY_MS)
    cluster.engine.run(RestoreChecklistLine(line="image"))


def test_cluster_without_a_vm_begins_with_the_first_steps(engine: Engine) -> None:
    found = lines(engine)
    assert [(line.name, line.state) for line in found.values()][:4] == [
        ("image", "ok"),
        ("network", "ok"),
        ("first-vm", "open"),
        ("backups", "not-applicable"),
    ]
    assert found["first-vm"].next == "girginosvm vm create web01 --image tiny"
    assert told(engine, "failover") == ("not-applicable", "few-nodes", "add-node")
    PolicyCluster(engine).create_vm("web")
    assert next(iter(lines(engine))) == "backups"


def test_backups_on_the_own_host_are_not_green_and_the_steps_lead_outside(engine: Engine) -> None:
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True, center=True)
    cluster.run_window()
    assert told(engine, "backups") == ("open", "no-destination", "add-destination")
    assert told(engine, "center-backup") == ("open", "none", "add-destination")
    outside = cluster.add_destination("far", shared=True)
    assert told(engine, "backups") == ("open", "own-disk", "create-policy")
    assert told(engine, "restore-test") == ("open", "no-backup", "")
    cluster.set("offsite", destination=outside, all_vms=True, center=True)
    assert lines(engine)["backups"].next == "girginosvm backup policy run offsite"
    engine.run(RunBackupPolicy(policy="offsite"))
    assert told(engine, "backups")[0] == "running"
    cluster.work()
    assert [told(engine, name)[0] for name in ("backups", "center-backup")] == ["ok", "ok"]


def test_backups_stop_being_green_when_they_fail_or_grow_old(engine: Engine, cluster: PolicyCluster) -> None:
    assert told(engine, "backups")[0] == "ok"
    cluster.wait_for_window()
    cluster.send_steps()
    cluster.finish(cluster.value("SELECT id FROM vm"), fails=True)
    assert told(engine, "backups") == ("open", "failed", "show-backups")
    cluster.wait(3_600_000)
    cluster.work()
    assert told(engine, "backups")[0] == "ok"
    wait(cluster, 9)
    assert told(engine, "backups") == ("open", "overdue", "run-policy")
    assert told(engine, "center-backup") == ("open", "none", "run-policy")


def test_backups_at_an_unreachable_destination_are_not_green(engine: Engine, cluster: PolicyCluster) -> None:
    def scan(failure: Failure | None) -> list[tuple[str, str, str]]:
        ids = {"destination": cluster.destination, "node": NODE}
        engine.run(ScanDestination(**ids))
        index = cluster.value("SELECT created_index FROM backup_scan")
        engine.run(ReportScan(**ids, scan=index, is_last=True, failure=failure))
        return [told(engine, name) for name in ("backups", "center-backup", "restore-test")]

    engine.run(VerifyVmBackup(backup=cluster.value("SELECT id FROM vm_backup"), boot=True))
    end_test(cluster, result={"has_answered": 1})
    assert scan(Failure("destination-failed", "it is gone")) == [
        ("open", "unreachable", "scan-destination"),
        ("open", "none", "scan-destination"),
        ("open", "no-backup", ""),
    ]
    assert scan(None) == [("ok", "ok", "")] * 3


def test_cluster_of_an_old_level_is_told_to_complete_its_upgrade() -> None:
    with closing(Engine(level=2)) as engine:
        assert told(engine, "backups") == ("open", "low-level", "")


def test_vm_without_a_policy_counts_unless_it_needs_no_backup(engine: Engine, cluster: PolicyCluster) -> None:
    cluster.set(vms=(cluster.value("SELECT id FROM vm"),))
    cluster.create_vm("scratch", tags=("no-backup",))
    assert told(engine, "backups")[0] == "ok"
    cluster.create_vm("db")
    assert lines(engine)["backups"].says == "no backup policy selects VM db"
    cluster.create_vm("mail")
    assert lines(engine)["backups"].says == "no backup policy selects 2 VMs, such as db"


@pytest.mark.parametrize(("ending", "code"), [("fails", "failed"), ("is missed", "overdue")])
def test_new_vm_keeps_the_backups_green_unless_its_first_backup_goes_wrong(
    engine: Engine, cluster: PolicyCluster, ending: str, code: str
) -> None:
    cluster.wait(1000)
    cluster.create_vm("db")
    assert told(engine, "backups") == ("ok", "ok-soon", "")
    if ending == "fails":
        cluster.wait_for_window()
        cluster.send_steps()
        cluster.finish(cluster.value("SELECT id FROM vm WHERE name = 'db'"), fails=True)
    else:
        cluster.wait_for_window()
        cluster.wait(DAY_MS // 2)
        cluster.send_steps()
    assert told(engine, "backups")[:2] == ("open", code)


def test_vm_that_a_policy_selects_after_its_window_is_not_overdue(engine: Engine, cluster: PolicyCluster) -> None:
    cluster.set(all_vms=False, vms=(cluster.value("SELECT id FROM vm"),))
    cluster.create_vm("db")
    cluster.run_window()
    cluster.set(all_vms=True, vms=())
    assert (late_policies(engine.reader), told(engine, "backups")) == ((), ("ok", "ok-soon", ""))


def test_first_window_of_the_first_policy_is_under_way(engine: Engine) -> None:
    cluster = PolicyCluster(engine, shared=True)
    cluster.create_vm("web")
    cluster.set(all_vms=True)
    assert told(engine, "backups") == ("running", "first", "run-policy")


def test_no_test_is_proposed_while_a_node_is_lost() -> None:
    with closing(Engine()) as engine:
        create_members(engine)
        assert told(engine, "acceptance-test") == ("open", "never", "run-acceptance-test")
        lose(engine)
        assert told(engine, "acceptance-test") == ("open", "never", "show-incident")


def test_only_a_recent_restore_test_with_an_answer_is_green(engine: Engine, cluster: PolicyCluster) -> None:
    def run_test(**report: object) -> tuple[str, str, str]:
        engine.run(VerifyVmBackup(backup=cluster.value("SELECT id FROM vm_backup"), boot=True))
        end_test(cluster, **report)
        return told(engine, "restore-test")

    assert lines(engine)["restore-test"].subject == cluster.value("SELECT id FROM vm_backup")
    assert run_test(result={}) == ("unknown", "unconfirmed", "test-restore")
    assert run_test(problem_code="restore-test-failed", problem="silent") == ("open", "failed", "test-restore")
    assert run_test(result={"has_answered": 1}) == ("ok", "ok", "")
    wait(cluster, 36)
    assert told(engine, "restore-test") == ("open", "none", "test-restore")


def test_key_is_green_while_the_one_in_use_is_confirmed_and_none_waits(engine: Engine) -> None:
    engine.run(first := new_key("first"))
    assert told(engine, "recovery-key") == ("open", "unconfirmed", "confirm-key")
    engine.run(RecordKeyConfirmation(id=first.id))
    assert told(engine, "recovery-key")[0] == "ok"
    engine.run(second := new_key("rotated"))
    assert (lines(engine)["recovery-key"].state, lines(engine)["recovery-key"].subject) == ("open", second.id)


def test_channel_is_green_only_while_an_alert_would_arrive(engine: Engine) -> None:
    add_channel(engine, "alive", kind="heartbeat", url="https://monitor.example.net/ping")
    assert told(engine, "alerts") == ("open", "none", "add-channel")
    channel = add_channel(engine, "chat", kind="webhook", url="https://chat.example.net/hook")
    works = ReportAlertChannel(channel=channel.id, is_test=True)
    change = StoreAlertChannel(id=channel.id, revision=1, name="chat", settings=channel.settings, secrets={})
    states = [told(engine, "alerts")[1]]
    for command in (
        works,
        ReportAlertChannel(channel=channel.id, error=phrase("it is not protected")),
        works,
        change,
        works,
        SilenceAlerts(duration="1h", rule="vm-down"),
        SilenceAlerts(duration="1h", all=True),
    ):
        engine.run(command)
        states.append(told(engine, "alerts")[1])
    assert states == ["untested", "ok", "failing", "ok", "untested", "ok", "ok", "silenced"]


def test_channel_is_not_green_while_a_failed_node_raises_no_alert(engine: Engine) -> None:
    channel = add_channel(engine, "chat", kind="webhook", url="https://chat.example.net/hook")
    engine.run(ReportAlertChannel(channel=channel.id, is_test=True))
    engine.run(ChangeAlertRule(rule="pool-low", enabled=False))
    assert told(engine, "alerts")[0] == "ok"
    engine.run(ChangeAlertRule(rule="node-unreachable", enabled=False))
    assert told(engine, "alerts") == ("open", "rule-off", "enable-rule")
    assert lines(engine)["alerts"].next == "girginosvm alert rule set node-unreachable --enabled"
    engine.run(ChangeAlertRule(rule="node-unreachable", enabled=True))
    assert told(engine, "alerts")[0] == "ok"


@pytest.mark.parametrize("role", [Role.VIEWER, Role.OPERATOR])
def test_only_administrators_learn_the_names_of_channels_and_keys(engine: Engine, role: Role) -> None:
    engine.run(first := new_key("first"))
    engine.run(RecordKeyConfirmation(id=first.id))
    engine.run(waiting := new_key("rotated"))
    channel = add_channel(engine, "night-shift", kind="webhook", url="https://chat.example.net/hook")
    for command in (
        RestoreChecklistLine(line="alerts"),
        ReportAlertChannel(channel=channel.id, is_test=True),
        ReportAlertChannel(channel=channel.id, error=phrase("it is not protected")),
        DismissChecklistLine(line="alerts"),
    ):
        engine.run(command, reason="Prometheus tells us")
        reader = engine.reader
        reader.role = Role.ADMIN
        whole = ShowChecklist().fetch(reader)
        reader.role = role
        seen = ShowChecklist().fetch(reader)
        for name in ("night-shift", waiting.id):
            assert (name in repr(whole), name in repr(seen)) == (True, False)
        assert [line.state for line in seen.checklist] == [line.state for line in whole.checklist]
    assert "a channel is failing (dismissed by root: Prometheus tells us)" in repr(seen)


@pytest.mark.parametrize("examined", [50, 0], ids=["one by one", "by sums"])
def test_failover_is_green_only_while_each_running_vm_would_restart(
    examined: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failover_line, "_MAX_EXAMINED", examined)
    with closing(Engine()) as engine:
        create_members(engine)
        engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
        run_vm(engine, "scratch", tags=("no-failover",))
        assert told(engine, "failover") == ("not-applicable", "no-vms", "")
        web = run_vm(engine, "web")
        assert lines(engine)["failover"].next == "girginosvm ha protect web"
        assert SummarizeHa().fetch(engine.reader).unreplicated_vms == 2
        protect(engine, web)
        assert told(engine, "failover")[0] == "ok"
        report_copy(engine, web, SECOND, disk="outdated")
        assert told(engine, "failover") == ("open", "unprotected", "show-protection")


def test_vm_of_an_unreachable_node_leads_to_the_incident_and_is_not_called_running() -> None:
    with closing(Engine()) as engine:
        create_members(engine)
        run_vm(engine, "db")
        run_vm(engine, "app", node=THIRD)
        lose(engine, FIRST)
        line = lines(engine)["failover"]
        assert (line.state, line.next) == ("open", "girginosvm status --incident")
        assert line.says == "VM db should run, but its node is unreachable"
        lose(engine, FIRST, away=False)
        assert lines(engine)["failover"].next == "girginosvm ha protect app"


def test_replicated_vm_is_not_green_while_failover_is_off() -> None:
    with closing(Engine()) as engine:
        create_members(engine)
        web = run_vm(engine, "web")
        engine.run(DisableModule(module="ha-vm"))
        assert told(engine, "failover") == ("open", "module", "show-modules")
        engine.run(EnableModule(module="ha-vm"))
        replicate(engine, web)
        assert told(engine, "failover") == ("open", "off", "arm-failover")


def test_failover_is_not_green_with_an_expired_licence() -> None:
    with closing(Engine()) as engine:
        create_members(engine)
        engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
        engine.run(SetVendorKey(document=PUBLIC_KEY))
        engine.run(SetLicence(module="ha-vm", document=licence_file("ha-vm", expires="2027-01-16")))
        protect(engine, run_vm(engine, "web"))
        assert told(engine, "failover")[0] == "ok"
        for days in (3, 60):  # in the grace period, and after it
            engine.ahead_ms += days * DAY_MS
            engine.run(RestoreChecklistLine(line="image"))
            assert told(engine, "failover") == ("open", "module", "show-modules")


def test_upgraded_cluster_gets_a_line_for_each_rule_that_is_off(engine: Engine) -> None:
    rules = ["deletion-delay", "key-rotation", "strict-contracts", "default-quota"]
    engine.run(CreateCustomer(name="acme", email="ops@acme.example"))
    assert lines(engine).keys().isdisjoint(rules)
    with closing(Engine(level=3)) as upgraded:
        upgraded.run(CreateUser(email="ada@example.com", password="a long hashed password", role="admin"))
        upgraded.run(new_key("first"))
        assert lines(upgraded).keys().isdisjoint(rules)
        assert lines(upgraded)["second-factor"].values == {"count": 1}
        upgraded.raise_level(4)
        assert list(lines(upgraded))[-2:] == rules[:2]
        upgraded.run(CreateCustomer(name="acme", email="ops@acme.example"))
        upgraded.run(SetKeyRotation(confirm_first=True))
        assert [name for name in lines(upgraded) if name in rules] == [rules[0], *rules[2:]]


def test_node_without_a_quorum_shows_nothing_as_green(engine: Engine, cluster: PolicyCluster) -> None:
    reader = engine.reader
    reader.viewpoint = Viewpoint(cut_off=True)
    states = {line.name: line.state for line in ShowChecklist().fetch(reader).checklist}
    assert (states["backups"], states["alerts"], "ok" in states.values()) == ("unknown", "open", False)


def test_line_is_dismissed_only_with_a_reason_and_is_brought_back(engine: Engine) -> None:
    before = ShowChecklist().fetch(engine.reader)
    with pytest.raises(Invalid, match="only with a reason"):
        engine.run(DismissChecklistLine(line="alerts"), reason=" ")
    engine.run(DismissChecklistLine(line="alerts"), reason="Prometheus {tells} us")
    line = lines(engine)["alerts"]
    assert line.dismissal is not None
    assert (line.state, line.dismissal.by, line.dismissal.at) == ("dismissed", "root", rfc3339(engine.now_ms))
    assert line.says.endswith("(dismissed by root: Prometheus {tells} us)")
    assert ShowChecklist().fetch(engine.reader).open == before.open - 1
    engine.run(RestoreChecklistLine(line="alerts"))
    assert ShowChecklist().fetch(engine.reader) == before
    assert len(engine.event_texts("checklist.%")) == 2


def test_panel_has_each_text_and_a_button_for_each_step() -> None:
    english, code = catalogue("en"), scripts()
    assert {name: english[f"checklist.says.{name}"] for name in TEXTS} == TEXTS
    assert [step for step in COMMANDS if f"checklist.step.{step}" not in english or f'"{step}":' not in code] == []


def test_each_step_is_a_command_with_its_options() -> None:
    flags = {
        name: {f"--{field['flag']}" for field in command["fields"]} | {"--help", *name.split()}
        for command in CLI_COMMANDS
        for name in (command["name"], shown_name(command["name"]))
    }
    flags["selftest"] = {"--cluster"}  # it has a parser of its own
    flags |= {alias: flags[name] for alias, name in CREATE_OR_CHANGE.items()}
    for text in (part for command in COMMANDS.values() for part in command.split("; ")):
        name = max((name for name in flags if f"{text} ".startswith(f"girginosvm {name} ")), key=len)
        assert {word for word in shlex.split(text) if word.startswith("--")} <= flags[name], text
