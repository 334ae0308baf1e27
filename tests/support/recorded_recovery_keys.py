"""The part of the recorded log in which a destination is changed, and recovery keys are shown, added and removed."""

from __future__ import annotations

from girginosvm.core.backup.destination_jobs import MeasuredDestination
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.destination import key_commands as keys
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.reports import ReportContact, ReportDestination
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_recovery_keys(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    settings = DestinationSettings(kind="ftp", host="ftp.example.net", user="backups")
    destination = log.run(StoreDestination(name="ftp", settings=settings, secrets={"password": "one"}))["destination"]
    log.run(StoreDestination(id=destination, name="offsite", settings=settings, secrets={"password": "two"}))
    if log.engine.reader.level >= 4:
        limited = DestinationSettings(kind="ftp", host="ftp.example.net", user="backups", connections=2)
        log.run(StoreDestination(id=destination, name="offsite", settings=limited, secrets={"password": "two"}))
        appending = DestinationSettings(kind="rest", url="https://rest.example.net", append_only=True)
        log.run(StoreDestination(id=destination, name="offsite", settings=appending))
        revision, space = get_destination(log.engine.reader, destination).revision, MeasuredDestination(7, None, True)
        log.run(ReportDestination(id=destination, node=NODE, revision=revision, space=space, deletion="refused"))
        revision = get_destination(log.engine.reader, destination).revision  # the marker has changed the settings
        for deletion in ("locked", "allowed"):
            log.run(ReportDestination(id=destination, node=NODE, revision=revision, deletion=deletion))
        deleting = DestinationSettings(kind="rest", url=appending.url)
        log.run(StoreDestination(id=destination, name="offsite", settings=deleting))
    if log.engine.reader.level >= 5:
        known = {"id": destination, "node": NODE, "revision": get_destination(log.engine.reader, destination).revision}
        for fault in (None, "unreachable", "unreachable", "full", None):
            log.run(ReportContact(**known, fault=fault, problem=Message("it has failed") if fault else None))
    log.run(RemoveDestination(destination=destination))
    log.run(keys.StoreRecoveryKey(id="0123456789abcdef", text="sealed", origin="joined"))
    for n, origin in enumerate(("first", "rotated", "added")):
        log.run(keys.StoreRecoveryKey(id=f"{n:016}", text="sealed", origin=origin, confirmed=origin == "added"))
    log.run(keys.RecordKeyDisplay(id="0123456789abcdef"))
    log.run(keys.RecordKeyConfirmation(id="0123456789abcdef"))
    log.run(keys.RemoveRecoveryKey(id="0123456789abcdef"))
    if log.engine.reader.level >= 4:
        log.run(keys.SetKeyRotation(confirm_first=False))
        log.run(keys.SetKeyRotation(confirm_first=True))
        log.run(keys.StoreRecoveryKey(id="fedcba9876543210", text="sealed", origin="rotated"))
        log.run(keys.RecordKeyConfirmation(id="fedcba9876543210"))
