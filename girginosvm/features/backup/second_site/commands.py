"""The commands that make the cluster a second site for a destination, and end that."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_duration, parse_duration_s
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import OtherLines
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import DestinationRef
from girginosvm.features.backup.restore_test.intervals import refuse_months
from girginosvm.features.backup.second_site import absent_vms
from girginosvm.features.backup.second_site.absent_vms import LeftOut, Networks, Pools
from girginosvm.features.backup.second_site.addresses import hold_back_addresses
from girginosvm.features.backup.second_site.left_out import to_ids
from girginosvm.features.backup.second_site.records import SiteSettings, find_site, get_site
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.tx import Tx

_MIN_S: Final = 60
_MAX_S: Final = 365 * 86_400


def _parse_ms(pointer: str, text: str) -> int:
    refuse_months(pointer, text)
    try:
        seconds = parse_duration_s(text)
    except ValueError:
        seconds = 0
    if not _MIN_S <= seconds <= _MAX_S:
        detail = phrase(
            "expected a time from {least} to {most}, and not {value}",
            least=format_duration(_MIN_S),
            most=format_duration(_MAX_S),
            value=repr(text),
        )
        raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
    return 1000 * seconds


@action(
    "POST /v1/backup-sites/{destination}",
    cli="backup site set",
    permission="secondsite.change",
    summary="Make this cluster the second site for another cluster's destination",
    audit="set the second site for destination {destination}",
    response=dict[str, str],
    levels=(4, 5),
    examples=(
        "girginosvm backup site set s3-prod --map-network public=dr-public --map-pool fast=default",
        "girginosvm backup site set s3-prod --max-age 8h --exclude build01",
    ),
)
class SetSecondSite(Command, frozen=True, kw_only=True):
    """The cluster then scans the destination, boots its backups in restore tests, and raises an alert when the copy of
    a VM is old. `vm backup restore --all --destination` brings all VMs up here. The destination has to be read-only,
    and the cluster needs its recovery key. Settings that you leave out stay as they are; a new list replaces the former
    list."""

    destination: DestinationRef
    networks: Networks = None
    pools: Pools = None
    left_out: LeftOut = None
    other_lines: Annotated[OtherLines | None, field(absent_vms.OTHER_LINES_HELP)] = None
    scan: Annotated[
        str, field("How often the destination is scanned. Default: 1h.", duration="hours", max_length=40)
    ] = ""
    max_age: Annotated[str, field("How old the copy of a VM may be. Default: 36h.", duration="days", max_length=40)] = (
        ""
    )
    restore_test: Annotated[
        str, field("How often a backup of each VM is booted, or off. Default: 30d.", duration="days", max_length=40)
    ] = ""
    with_deleted: Annotated[bool | None, field(absent_vms.WITH_DELETED_HELP, since=2)] = None

    def validate(self) -> None:
        self._changes()

    def apply(self, tx: Tx) -> dict[str, str]:
        if is_rehearsal(tx):
            raise Conflict(
                "cluster-rehearsal",
                phrase("this cluster is a rehearsal, and a second site has to be a cluster of its own"),
                hint=phrase("set the second site up on newly installed hosts, without a restore of the center"),
            )
        destination, old = get_destination(tx, self.destination), find_site(tx, self.destination)
        if old is None and destination.settings.may_write:
            raise Conflict(
                "destination-restricted",
                phrase("a second site needs destination {name} read-only", name=destination.name),
                hint=f"girginosvm backup destination set {destination.name} --read-only",
            )
        settings = msgspec.structs.replace(old.settings if old else SiteSettings(), **self._changes())
        absent_vms.require_targets(tx, settings)
        added = [name for name in settings.left_out if old is None or name not in old.settings.left_out]
        absent_vms.require_known(tx, destination.id, added)
        if self.left_out is not None:
            ids = to_ids(tx, destination.id, settings.left_out, old.settings.left_out if old else ())
            settings = msgspec.structs.replace(settings, left_out=ids)
        tx.execute(
            "INSERT INTO second_site VALUES (?, ?, ?, 0) ON CONFLICT DO UPDATE SET settings = excluded.settings",
            (destination.id, tx.log_time_ms, msgspec.json.encode(settings, order="sorted").decode()),
        )
        hold_back_addresses(tx, destination.id)
        tx.event("backup.site-set", "destination", destination.id, event_text("backup.site-set", name=destination.name))
        return {"destination": destination.id, "name": destination.name}

    def _changes(self) -> dict[str, Any]:
        changes: dict[str, Any] = {"other_lines": self.other_lines} if self.other_lines else {}
        for name, pairs in (("networks", self.networks), ("pools", self.pools)):
            if pairs is not None:
                changes[name] = absent_vms.parse_pairs(f"/{name}", pairs)
        if self.with_deleted is not None:
            changes["with_deleted"] = self.with_deleted or msgspec.UNSET
        if self.left_out is not None:
            changes["left_out"] = absent_vms.parse_names(self.left_out)
        for name, text in (("scan", self.scan), ("max_age", self.max_age), ("restore_test", self.restore_test)):
            if text:
                changes[f"{name}_ms"] = 0 if (name, text) == ("restore_test", "off") else _parse_ms(f"/{name}", text)
        return changes


@action(
    "DELETE /v1/backup-sites/{destination}",
    cli="backup site rm",
    permission="secondsite.change",
    summary="Stop being the second site for a destination",
    audit="end the second site for destination {destination}",
    response=dict[str, str],
    levels=(4,),
    examples=("girginosvm backup site delete s3-prod",),
)
class RemoveSecondSite(Command, frozen=True, kw_only=True):
    """Scans, restore tests and the alert end. The destination, its backups and restored VMs stay."""

    destination: DestinationRef

    def apply(self, tx: Tx) -> dict[str, str]:
        site, name = get_site(tx, self.destination), get_destination(tx, self.destination).name
        tx.execute("DELETE FROM second_site WHERE destination = ?", (site.destination,))
        tx.event("backup.site-removed", "destination", site.destination, event_text("backup.site-removed", name=name))
        return {"destination": site.destination, "name": name}
