"""A takeover plans all VMs together: who is left out, who gets a name or an address, and who is replaced."""

from __future__ import annotations

import uuid
from contextlib import closing

import apsw
import pytest
from msgspec.structs import replace

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.features.administration.batch.restores import NEXT_PARTS, VMS_IN_AN_ENTRY, PreviewRestores, RestoreVms
from girginosvm.features.backup.cluster_restore.lines import own_cluster
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.second_site.queries import ListSecondSites, ListSiteVms, unready_sites
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_backup.manifest import SavedNic
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.older_backups import TakeOlderBackup
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST
from tests.support.policy_cluster import DAY_MS
from tests.unit.features.backup.cluster_restore.test_lines import ID, later_backup, results, scan
from tests.unit.features.backup.cluster_restore.test_recovered_settings import Site
from tests.unit.features.backup.second_site.test_second_site import MAPPING, SecondSite


def id_of(vm):
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, vm))


class Takeover(SecondSite):
    """A VM has a label, which gives its ID and by default its name."""

    def __init__(self, engine):
        super().__init__(engine)
        self.watch(**MAPPING, restore_test="off")
        self.first = self.value("SELECT range_start FROM network WHERE name = 'default'")

    def address(self, number):
        return ".".join(map(str, (self.first + number).to_bytes(4, "big")))

    def saved(self, vm, *addresses, name="", port=0, days=0, mac="", **changes):
        nics = tuple(
            SavedNic(
                number=n, network="public", mac=mac or f"52:54:00:0{n}:{id_of(vm)[:2]}:{id_of(vm)[2:4]}", address=a
            )
            for n, a in enumerate(map(self.address, addresses))
        )
        settings = {"port_forward": [{"protocol": "tcp", "port": port, "nic": 0, "vm_port": 22}]} if port else {}
        backup = self.backup(vm, age_ms=days * DAY_MS, nics=nics, settings=settings, **changes)
        return replace(backup, spec=replace(backup.spec, name=name or vm))

    def find(self, *found, at=None):
        destination = at or self.far
        self.engine.run(ScanDestination(destination=destination, node=NODE))
        index = self.value("SELECT created_index FROM backup_scan")
        report = ReportScan(destination=destination, node=NODE, scan=index, found=found, is_last=True)
        self.engine.run(report)

    def record_deletion(self, vm):
        row = (self.far, id_of(vm), id_of(vm), self.now_ms)
        self.execute("INSERT INTO vm_record VALUES (?, '', ?, 'k', ?, 'first', 0, ?, 1)", *row)

    def execute(self, sql, *values):
        with closing(apsw.Connection(str(self.engine.path))) as db:
            db.execute(sql, values)

    def back_up(self, vm):
        self.engine.run(RunVmBackup(vm=vm, destination=self.destination))
        backup = self.finish(vm)
        self.execute("UPDATE vm_backup SET cluster = ? WHERE id = ?", own_cluster(self.engine.reader), backup)
        return backup

    def plan(self, **options):
        answer = PreviewRestores(destination=self.far, **options).fetch(self.engine.reader)
        return {item.id: item for item in (*answer.items, *answer.left_out)}

    def take_over(self, **options):
        """Return the error code for each VM of the batch, when the node has done all."""
        batch = self.engine.run(RestoreVms(destination=self.far, **{"start": True} | options))["operation"]
        self.settle()
        rows = self.engine.rows("SELECT vm, problem_code FROM batch_result WHERE batch = ?", batch)
        return {row["vm"]: row["problem_code"] for row in rows}

    def settle(self):
        for _ in range(3):
            for task in self.engine.rows("SELECT vm, created_index AS task FROM vm_task"):
                self.engine.run(ReportTask(node=NODE, **task, result={}))
            for vm in self.engine.rows("SELECT * FROM vm"):
                state = "gone" if vm["doomed"] else "running" if vm["power"] == "on" else "stopped"
                self.engine.run(ReportVm(vm=vm["id"], node=NODE, state=state, observed_generation=vm["generation"]))
            for command in list(NEXT_PARTS.due(self.engine.reader, NODE, self.now_ms)):
                self.engine.run(command)

    def has(self, vm):
        """Return name, power and the numbers of the addresses of a VM here, or None."""
        leases = self.engine.rows("SELECT address FROM lease WHERE vm = ? ORDER BY nic", id_of(vm))
        rows = self.engine.rows("SELECT name, power FROM vm WHERE id = ?", id_of(vm))
        return (*rows[0].values(), *(row["address"] - self.first for row in leases)) if rows else None

    def state(self, vm):
        return {vm.id: vm.state for vm in ListSiteVms().answer(self.engine.reader, self.now_ms).items}[id_of(vm)]

    def data_ms(self, vm):
        return self.engine.reader.value("SELECT taken_at_ms FROM vm_origin WHERE vm = ?", (id_of(vm),))


@pytest.fixture
def site(engine):
    return Takeover(engine)


def says(item):
    return " ".join(remark.says for remark in item.remarks)


@pytest.mark.parametrize(("older", "newer"), [("a", "b"), ("b", "a")])
def test_vm_with_the_newer_backup_gets_name_address_and_port_and_the_other_is_not_lost(site, older, newer):
    both = {"name": "web", "port": 2222, "mac": "52:54:00:00:00:01"}
    site.find(site.saved(older, 0, days=1, **both), site.saved(newer, 0, **both), site.saved("zoo", 1, days=2))
    plan = site.plan()
    for lost in ("the name web", site.address(0), "tcp-2222", both["mac"]):
        assert lost in says(plan[id_of(older)])
    assert says(plan[id_of(newer)]) == ""
    site.take_over(only=(id_of(older),))  # the others keep their claims
    assert set(site.take_over().values()) == {""}
    assert site.has(older) == (f"web-{id_of(older)[:8]}", "off", 2)
    assert (site.has(newer), site.has("zoo")) == (("web", "on", 0), ("zoo", "on", 1))
    assert site.value("SELECT vm FROM port_forward") == id_of(newer)
    assert site.value("SELECT vm FROM vm_nic WHERE mac = '52:54:00:00:00:01'") == id_of(newer)


def test_new_address_is_none_that_a_later_vm_keeps(site):
    site.find(site.saved("a", 5, 0, days=1), site.saved("b", 6, 1, days=1), site.saved("c", 5, 6))
    site.take_over()
    assert [site.has(vm)[2:] for vm in "abc"] == [(2, 0), (3, 1), (5, 6)]


def test_leave_out_stores_ids_and_refuses_a_name_of_two_vms(engine, site):
    site.watch(left_out=("web",))  # before the first scan
    site.find(site.saved("a", 0, name="web", days=1), site.saved("b", 1, name="web"), site.saved("build", 2))
    site.watch(left_out=("web", "build"))
    assert ListSecondSites().fetch(engine.reader).items[0].left_out == ["web", id_of("build")]
    assert (site.state("a"), site.state("b")) == ("left-out", "left-out")
    assert "several VMs" in ListSiteVms().answer(engine.reader, site.now_ms).warnings[0]
    site.find(site.saved("later", 3, name="build"))
    assert site.state("later") == "ready"
    site.watch(left_out=())
    for request in (site.watch, site.take_over):
        with pytest.raises(Problem, match=id_of("a")):
            request(left_out=("web",))


def test_another_name_gives_a_copy(engine, site):
    backup = site.saved("db", 0)
    site.find(backup)
    pool = site.value("SELECT id FROM pool")
    copy = engine.run(RestoreBackup(backup=backup.id, name="db-check", pool=pool, networks=MAPPING["networks"]))
    assert (copy["vm"] != id_of("db"), site.state("db")) == (True, "ready")
    site.take_over()
    assert site.has("db") == ("db", "on", 0)


def test_vm_of_a_drill_is_a_problem_and_is_replaced_only_on_request(engine, site):
    site.find(site.saved("db", 0), site.saved("web", 1))
    site.take_over()
    assert (site.state("db"), unready_sites(engine.reader, site.now_ms)) == ("present", ())
    site.wait(DAY_MS)
    newer = site.saved("db", 4, name="data")
    site.find(newer)
    assert (site.state("db"), unready_sites(engine.reader, site.now_ms)) == ("outdated", ("far",))
    assert (site.take_over(), site.has("db")) == ({id_of("db"): "vm-outdated"}, ("db", "on", 0))
    assert [item.action for item in site.plan(replace=True).values()] == ["replace", "present"]
    assert site.take_over(replace=True) == {id_of("db"): ""}
    assert (site.has("db"), site.data_ms("db")) == (("data", "on", 4), newer.taken_at_ms)
    assert site.value("SELECT count(*) FROM disk_kept") == 1
    with pytest.raises(Problem, match="no VM to restore"):
        site.take_over(replace=True)


def test_vm_that_has_taken_over_is_replaced_only_by_name_when_a_late_scan_finds_a_newer_backup(site):
    site.find(site.saved("db", 0, days=2))
    site.take_over()
    site.find(site.saved("db", 0, days=1))
    assert "may be in production" in site.plan(replace=True)[id_of("db")].problem
    assert (site.take_over(replace=True), site.value("SELECT count(*) FROM disk_kept")) == (
        {id_of("db"): "vm-outdated"},
        0,
    )
    assert site.take_over(replace=True, only=("db",)) == {id_of("db"): ""}


def test_vm_of_a_drill_makes_way_for_the_vm_that_has_its_name_now(site):
    site.find(site.saved("a", 0, name="web"))
    site.take_over()
    site.wait(DAY_MS)
    site.find(site.saved("b", 0, name="web"))
    refused = {id_of("b"): "vm-outdated"}
    assert site.state("b") == "blocked"
    assert site.take_over() == refused
    assert site.take_over(replace=True, left_out=(id_of("a"),)) == refused
    assert site.take_over(replace=True) == {id_of("a"): "", id_of("b"): ""}
    assert (site.has("a"), site.has("b")) == ((f"web-{id_of('a')[:8]}", "off", 1), ("web", "on", 0))


def test_no_vm_is_deleted_for_a_restore_that_cannot_work(site):
    site.find(site.saved("db", 0))
    site.take_over()
    site.wait(DAY_MS)
    site.find(site.saved("db", 0))
    site.watch(pools=())
    assert (site.take_over(replace=True), site.has("db")) == ({id_of("db"): "pool-missing"}, ("db", "on", 0))


def test_vm_comes_from_any_destination_with_the_name_of_its_last_backup(engine, site):
    settings = DestinationSettings(kind="local", path="/srv/usb", shared=True, read_only=True)
    usb = engine.run(StoreDestination(name="usb", settings=settings))["destination"]
    lost, intact = site.saved("db", 2, name="data"), site.saved("db", 0, days=1)
    site.find(lost)
    site.find(intact, site.saved("new", 1), replace(site.saved("stranger", 3), cluster="third"), at=usb)
    site.execute("UPDATE vm_backup SET damage = 'a byte has changed' WHERE id = ?", lost.id)
    assert "is damaged" in says(site.plan()[id_of("db")])
    assert site.take_over() == {id_of("db"): "", id_of("new"): ""}
    assert (site.has("db"), site.data_ms("db")) == (("data", "on", 2), intact.taken_at_ms)


def test_deleted_vm_is_left_out_and_gets_nothing_of_a_living_one_when_it_is_wanted(site):
    site.find(site.saved("dead", 0, name="web", days=1), site.saved("living", 0, name="web", days=2))
    site.record_deletion("dead")
    assert (site.state("dead"), site.plan()[id_of("dead")].action) == ("deleted", "deleted")
    assert site.plan(before=rfc3339(site.now_ms - 1000))[id_of("dead")].action == "restore"
    with pytest.raises(Problem, match="were deleted"):
        site.take_over(only=(id_of("dead"),))
    site.watch(with_deleted=True)
    assert (site.state("dead"), site.plan(with_deleted=False)[id_of("dead")].action) == ("ready", "deleted")
    site.take_over(only=(id_of("dead"),))
    site.take_over()
    assert (site.has("dead"), site.has("living")) == ((f"web-{id_of('dead')[:8]}", "off", 1), ("web", "on", 0))


def test_deleted_vm_of_a_drill_makes_way_although_this_site_has_backed_it_up(site):
    site.find(site.saved("dead", 0), site.saved("idle", 1))
    site.take_over()
    site.wait(DAY_MS)
    site.find(site.saved("dead", 0), site.saved("living", 0))
    for vm in ("dead", "idle"):
        site.record_deletion(vm)
    site.back_up(id_of("dead"))
    assert "make way" in says(site.plan(replace=True)[id_of("dead")])
    assert site.take_over(replace=True) == {id_of("living"): ""}
    assert [site.has(vm) for vm in ("dead", "idle", "living")] == [None, ("idle", "on", 1), ("living", "on", 0)]


def test_deleted_vm_of_a_drill_makes_way_although_its_backups_have_expired(site):
    site.find(site.saved("dead", 0, name="web"), site.saved("unheard", 1))
    site.take_over()
    site.wait(DAY_MS)
    site.execute("DELETE FROM vm_backup")
    site.find(site.saved("living", 0, name="web"))
    site.record_deletion("dead")
    assert (site.state("dead"), site.take_over()) == ("deleted", {id_of("living"): "vm-outdated"})
    assert site.take_over(replace=True) == {id_of("living"): ""}
    assert [site.has(vm) for vm in ("dead", "unheard", "living")] == [None, ("unheard", "on", 1), ("web", "on", 0)]


def test_dry_run_says_that_the_only_backup_is_at_a_destination_that_does_not_answer(site):
    site.find(site.saved("db", 0))
    assert says(site.plan()[id_of("db")]) == ""
    site.wait(DAY_MS)
    site.scan(failure=Failure("destination-failed", "Connection refused"))
    assert "destination far does not answer" in says(site.plan()[id_of("db")])


def test_dry_run_names_the_vms_of_a_drill_when_there_is_no_other_one_to_restore(site):
    site.find(site.saved("db", 0), site.saved("web", 1))
    site.take_over()
    with pytest.raises(Problem, match=r"no VM to restore: db: it exists here.*; web: it exists here"):
        site.plan(replace=True)


def test_backup_of_a_drill_is_not_taken_for_that_of_the_original(site):
    original = site.saved("db", 0)
    site.find(original)
    site.take_over()
    site.back_up(id_of("db"))
    site.delete_vm(id_of("db"))
    assert site.plan()[id_of("db")].backup == original.id


def test_new_vm_of_this_site_gets_no_address_of_the_first_one(site):
    site.find(site.saved("db", 0), site.saved("web", 1))
    site.scan()
    site.create_vm("own")
    site.take_over()
    assert (site.has("db"), site.has("web")) == (("db", "on", 0), ("web", "on", 1))


def test_vm_that_this_cluster_had_first_keeps_its_settings_when_it_comes_back(site):
    vm = site.create_vm("db")
    site.back_up(vm)
    site.wait(DAY_MS)
    site.find(site.backup("db", id=vm))
    assert site.take_over(replace=True) == {vm: ""}
    assert site.value("SELECT memory_bytes FROM vm") == 64 * 2**20
    assert (site.value("SELECT count(*) FROM disk_kept"), site.states()) == (1, {"db": "present"})


def test_more_vms_are_replaced_than_one_entry_begins(site):
    names = [f"vm{number}" for number in range(VMS_IN_AN_ENTRY + 2)]
    for _ in range(2):  # each takes the address of its neighbour
        site.wait(DAY_MS)
        names.append(names.pop(0))
        site.find(*(site.saved(vm, number, memory_bytes=2**26) for number, vm in enumerate(names)))
        assert set(site.take_over(replace=True).values()) == {""}
        assert [site.has(vm) for vm in names] == [(vm, "on", number) for number, vm in enumerate(names)]
    assert site.value("SELECT count(*) FROM batch_step") == 0


def test_vm_that_was_deleted_here_is_named_and_restored_on_request(engine, site):
    vm = site.create_vm("gone")
    site.back_up(vm)
    site.delete_vm(vm)
    with pytest.raises(Problem, match="such as gone"):
        engine.run(RestoreVms(destination=site.destination))
    engine.run(RestoreVms(destination=site.destination, with_deleted=True))
    assert site.value("SELECT id FROM vm") == vm


def test_vm_that_is_newer_than_the_archive_gets_the_name_and_address_that_a_missing_one_reserves(engine):
    site = Site(engine)
    site.back_up()
    site.lose_cluster(archive_at_ms=site.written.taken_at_ms)
    newer = later_backup(site, id=ID, external_id="")
    scan(engine, site.policies.destination, newer)
    started = engine.run(RestoreVms(destination=site.policies.destination), node=FIRST)
    assert [result.problem for result in results(engine, started)] == [None, None]
    found = engine.rows("SELECT name, address, mac FROM vm JOIN vm_nic ON vm = id WHERE id = ?", ID)
    assert found == [{"name": "mail", "address": newer.spec.nics[0].address, "mac": newer.spec.nics[0].mac}]


def test_missing_vm_has_the_name_of_an_archive_that_is_newer_than_its_backup(engine):
    site = Site(engine)
    site.back_up()
    engine.run(ChangeVm(vm=site.written.spec.id, name="post"), node=FIRST)
    site.lose_cluster(archive_at_ms=site.written.taken_at_ms + 1000)
    engine.run(RestoreVms(), node=FIRST)
    assert engine.reader.column("SELECT name FROM vm") == ["post"]


def test_vm_that_only_names_is_not_left_out_in_silence(engine, site):
    settings = DestinationSettings(kind="local", path="/srv/usb", shared=True, read_only=True)
    usb = engine.run(StoreDestination(name="usb", settings=settings))["destination"]
    site.find(site.saved("db", 0), site.saved("dead", 1), site.saved("web", 2), site.saved("old", 3, name="web"))
    site.find(replace(site.saved("stranger", 4), cluster="third"), at=usb)
    for vm in ("dead", "old"):
        site.record_deletion(vm)
    for other, reason in (("dead", "was deleted"), ("stranger", "not among")):
        with pytest.raises(Problem, match=reason):
            site.take_over(only=("db", other))
    assert site.take_over(only=("db",)) == {id_of("db"): ""}
    assert site.take_over(only=("db", "web")) == {id_of("web"): ""}


def test_repeated_way_back_keeps_a_vm_that_has_run_since(site):
    site.execute("DELETE FROM second_site")
    options = {"replace": True, **MAPPING}
    site.find(site.saved("db", 0, was_on=False), site.saved("spare", 1, was_on=False))
    site.take_over(**options)
    site.execute("UPDATE vm SET power = 'on' WHERE name = 'db'")
    site.wait(DAY_MS)
    site.find(site.saved("db", 0, was_on=False), site.saved("spare", 1, was_on=False))  # the VMs that were left there
    assert site.take_over(**options) == {id_of("db"): "vm-outdated", id_of("spare"): ""}
    site.wait(DAY_MS)
    site.find(site.saved("db", 0))  # the other site has taken over again
    assert site.take_over(**options) == {id_of("db"): ""}


def test_plan_says_that_a_refused_vm_is_deleted_for_another_one(site):
    first = site.saved("a", 0, name="web")
    site.find(first)
    site.take_over()
    site.wait(DAY_MS)
    site.find(site.saved("b", 0, name="web"))
    site.execute("UPDATE vm_backup SET damage = 'a byte has changed' WHERE id = ?", first.id)
    planned = site.plan(replace=True)[id_of("a")]
    assert (planned.problem, "deleted here to make way" in says(planned)) == ("it has no intact backup", True)


def test_damaged_backup_is_not_replaced_by_that_of_a_drill(engine, site):
    original = site.saved("db", 0, days=1)
    site.find(original)
    site.take_over()
    site.back_up(id_of("db"))
    site.delete_vm(id_of("db"))
    site.wait(DAY_MS)
    site.find(newest := site.saved("db", 0))
    engine.run(RestoreVms(destination=site.far))
    task = site.value("SELECT created_index FROM vm_task")
    assert engine.run(TakeOlderBackup(vm=id_of("db"), node=NODE, task=task, damaged=newest.id))["backup"] == original.id
