"""Shows how old the copy of each VM is at a second site, and whether it could be restored."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import AgentRequest, Query, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_duration
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines, OtherLines
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.second_site.absent_vms import unknown_names
from girginosvm.features.backup.second_site.claims import last_identity
from girginosvm.features.backup.second_site.known_vms import known_vms
from girginosvm.features.backup.second_site.left_out import by_name
from girginosvm.features.backup.second_site.order import RestoreOrder
from girginosvm.features.backup.second_site.records import Mapping, Site, all_sites, get_site
from girginosvm.features.backup.second_site.restore_plan import plan_restores
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.scan_results import scan_failure, unreachable_destinations
from girginosvm.features.backup.vm_restore.request import Remark, as_remarks
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader

SiteState = Literal["ready", "old", "blocked", "test-failed", "left-out", "deleted", "present", "outdated"]
_FINE: Final = ("ready", "left-out", "deleted", "present")


class SiteVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM of the other cluster. ``state``: `ready`; `old`; `blocked` if ``problem`` would prevent its restore;
    `test-failed`; `left-out`; `deleted`; `present` if it exists here; or `outdated` if it exists here, and its cluster
    has a newer backup. ``age`` is that of its newest intact backup, ``backup``. ``restore_test``: the result of its
    last test here, or empty. ``remarks``: why a takeover would leave it out, or what it would change."""

    name: str
    project: str
    state: SiteState
    age: str
    backup_at: str | None
    restore_test: str
    restore_tested_at: str | None
    problem: str
    problem_said: Message | None
    destination: str
    backup: str
    id: str
    remarks: list[Remark] = []


class SiteVms(msgspec.Struct, frozen=True):
    """By name. ``warnings``: why the list may be incomplete or wrong."""

    items: list[SiteVm]
    warnings: list[str]


class SecondSite(msgspec.Struct, frozen=True, kw_only=True):
    """``scanned_at``: the end of the last scan, if that has succeeded. ``problem``: why the site does not know all
    backups. ``vms``: how many VMs it has found that a takeover would restore. ``networks`` and ``pools`` are
    pairs OLD=NEW."""

    destination: str
    vms: int
    scanned_at: str | None
    problem: str
    problem_said: Message | None
    scan: str
    max_age: str
    restore_test: str
    networks: list[str]
    pools: list[str]
    left_out: list[str]
    other_lines: OtherLines
    with_deleted: bool = False


class SecondSites(msgspec.Struct, frozen=True):
    """All of them."""

    items: list[SecondSite]


def site_problem(reader: Reader, site: Site) -> Message | None:
    """Return why a second site does not know all backups at its destination, or None."""
    if is_paused(reader):
        return phrase("scans are paused until the restore of the center is confirmed")
    if failure := scan_failure(reader, site.destination):
        return failure
    if reader.one("SELECT 1 FROM vm_backup WHERE destination = ? LIMIT 1", (site.destination,)):
        return None
    name = get_destination(reader, site.destination).name
    return phrase("this second site has found no backup at destination {name}", name=name)


def unready_sites(reader: Reader, now_ms: int) -> tuple[str, ...]:
    """Return the names of the destinations whose VMs this cluster could not take over as it should."""
    return tuple(
        get_destination(reader, site.destination).name
        for site in all_sites(reader)
        if site_problem(reader, site) or any(vm.state not in _FINE for vm in site_vms(reader, site, now_ms))
    )


def _warnings(reader: Reader, site: Site) -> Iterator[str]:
    if problem := site_problem(reader, site):
        yield problem.text
    if unknown := unknown_names(reader, site.destination, site.settings.left_out):
        yield f"--exclude names VMs that have no backup: {', '.join(unknown)}"
    vms = by_name(reader, site.destination) if site.settings.left_out else {}
    if shared := [name for name in site.settings.left_out if len(vms.get(name, ())) > 1]:
        yield f"--exclude has names of several VMs, and hides them all; use IDs for: {', '.join(shared)}"


def site_vms(reader: Reader, site: Site, now_ms: int) -> Iterator[SiteVm]:
    """Yield the VMs of a second site as they are at this time."""
    settings, lines, name = site.settings, Lines(reader), get_destination(reader, site.destination).name
    sql = "SELECT vm, tested_ms, result FROM restore_test_status WHERE destination = ? AND tested_ms > 0"
    tests = {row["vm"]: row for row in reader.all(sql, (site.destination,))}
    outage = scan_failure(reader, site.destination) if site.destination in unreachable_destinations(reader) else None
    options = {option: getattr(settings, option) for option in Mapping.__struct_fields__}
    order = RestoreOrder(destination=site.destination, **options)
    for planned in plan_restores(reader, order).vms:
        if planned.vm.is_at_other_site:
            continue
        vm, backup, test = planned.vm, planned.backup, tests.get(planned.vm.id)
        age_ms, problem = max(0, now_ms - backup.taken_at_ms) if backup else 0, None
        state: SiteState
        if planned.action in ("left-out", "deleted", "present"):
            state = planned.action
        else:
            refusal = planned.refusal or (planned.step and order.foresee(reader, lines, vm.id, planned.step))
            if problem := outage or (
                phrase("{reason}", reason=refusal.cause) if isinstance(refusal, Problem) else None
            ):
                state = "outdated" if vm.here and not outage else "blocked"
            elif age_ms > settings.max_age_ms:
                state = "old"
            else:
                state = "test-failed" if test and test["result"] == "failed" else "ready"
        yield SiteVm(
            name=vm.name,
            project=vm.project,
            state=state,
            age=(format_duration(age_ms // 60_000 * 60) or "0m") if backup else "",
            backup_at=rfc3339(backup.taken_at_ms) if backup else None,
            restore_test=test["result"] if test else "",
            restore_tested_at=rfc3339(test["tested_ms"]) if test else None,
            problem=problem.text if problem else "",
            problem_said=problem,
            destination=name,
            backup=backup.id if backup else "",
            id=vm.id,
            remarks=as_remarks(planned.remarks),
        )


def describe(reader: Reader, site: Site) -> SecondSite:
    """Return a second site as the API shows it."""
    settings, problem = site.settings, site_problem(reader, site)
    scanned_ms = reader.value("SELECT ended_at_ms FROM scan_result WHERE destination = ?", (site.destination,))
    vms = known_vms(reader, Lines(reader), site.destination, settings)
    return SecondSite(
        destination=get_destination(reader, site.destination).name,
        vms=sum(vm.is_asked and not vm.reason_to_skip(settings) for vm in vms),
        scanned_at=rfc3339(scanned_ms) if scanned_ms and not scan_failure(reader, site.destination) else None,
        problem=problem.text if problem else "",
        problem_said=problem,
        scan=format_duration(settings.scan_ms // 1000),
        max_age=format_duration(settings.max_age_ms // 1000),
        restore_test=format_duration(settings.restore_test_ms // 1000) or "off",
        networks=[f"{old}={new}" for old, new in settings.networks.items()],
        pools=[f"{old}={new}" for old, new in settings.pools.items()],
        left_out=list(settings.left_out),
        other_lines=settings.other_lines,
        with_deleted=bool(settings.with_deleted),
    )


@action(
    "GET /v1/backup-sites",
    cli="backup site list",
    permission="secondsite.read",
    summary="List the destinations for which this cluster is a second site",
    response=SecondSites,
)
class ListSecondSites(Query, frozen=True, kw_only=True):
    """Shows the settings for each destination. `backup site status` shows the VMs."""

    computes_long = True

    def fetch(self, reader: Reader) -> SecondSites:
        return SecondSites(sorted((describe(reader, site) for site in all_sites(reader)), key=lambda s: s.destination))


@action(
    "GET /v1/backup-site-vms",
    cli="backup site status",
    permission="secondsite.read",
    summary="Show how old the copy of each VM is at this second site",
    response=SiteVms,
    positionals=("destination",),
    examples=("girginosvm backup site status",),
)
class ListSiteVms(AgentRequest, frozen=True, kw_only=True):
    """A VM is `ready` if the destination has answered its last scan, the copy is recent enough, its networks and pools
    exist here, and no restore test has failed. Whether the nodes have room for all VMs is not checked."""

    destination: Annotated[str, field("Only this destination.", resource="destination", max_length=63)] = ""

    def answer(self, reader: Reader, now_ms: int) -> SiteVms:
        """Return the answer. Ages need the clock: the time of the log stands still in a quiet cluster."""
        sites = [get_site(reader, self.destination)] if self.destination else all_sites(reader)
        vms = [vm for site in sites for vm in site_vms(reader, site, now_ms)]
        return SiteVms(vms, [warning for site in sites for warning in _warnings(reader, site)])


class Originals(msgspec.Struct, frozen=True):
    """The names that networks and pools have in the backups."""

    networks: list[str]
    pools: list[str]


@action(
    "GET /v1/backup-originals",
    permission="secondsite.read",
    summary="List the networks and pools that the VMs of a restore have had",
    response=Originals,
)
class ListOriginals(Query, frozen=True, kw_only=True):
    """These are the old names in the pairs OLD=NEW of a second site, and of the restore of all VMs."""

    computes_long = True
    destination: Annotated[
        str, field("The VMs at this destination; empty: the lost ones.", resource="destination", max_length=63)
    ] = ""

    def fetch(self, reader: Reader) -> Originals:
        lines = Lines(reader)
        vms = known_vms(reader, lines, self.destination, Mapping())
        newest = (each for vm in vms if vm.is_asked for each in lines.newest(vm.id, *vm.source))
        networks, pools = set[str](), set[str]()
        for spec in (get_backup(reader, backup.id).spec for backup in newest if backup):
            networks.update(nic.network for nic in spec.nics if nic.network)
            pools.update(disk.pool for disk in spec.disks if disk.pool)
        identities = (last_identity(reader, lines, vm, Mapping()) for vm in vms if vm.is_asked)
        networks.update(nic.network for identity in identities for nic in identity.nics if nic.network)
        return Originals(sorted(networks), sorted(pools))
