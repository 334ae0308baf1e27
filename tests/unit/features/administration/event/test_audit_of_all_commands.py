"""Every request of a user is in the event log with user, address and reason, also when a node ends the work.

The tests run the recorded log, which has every command, with a reason of its own for each request.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from girginosvm.core import codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.core.texts.messages import MESSAGES
from girginosvm.features.access.center.certificate_commands import StoreCertificate
from girginosvm.features.access.portal.certificate_commands import StorePortalCertificate
from girginosvm.features.administration.event.queries import events_of_entry
from girginosvm.features.administration.event.responses import Event
from girginosvm.features.registry import REGISTRY
from girginosvm.state.sqlite import Row
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.recorded_log import record_log

USER = Actor("session", "eve", "eve@example.org", Role.ADMIN, "192.0.2.33")
# Commands of users that write no event, and why.
WITHOUT_EVENT = {
    "PullImage": "the node that receives it proposes RecordImage for the user instead",
    "SetCertificate": "the node that receives it proposes StoreCertificate for the user instead",
    "SetPortalCertificate": "the node that receives it proposes StorePortalCertificate for the user instead",
    "OrderCertificate": "the node that receives it proposes StoreAcmeAccount for the user instead",
    "OrderPortalCertificate": "the node that receives it proposes StorePortalAcmeAccount for the user instead",
    "PrepareVm": "the node that receives it proposes CreateReplicas for the user instead",
    "StartClusterSelftest": "the node that receives it proposes BeginClusterSelftest for the user instead",
    "StartImport": "the node that receives it proposes CreateImport for the user instead",
    "FinishImport": "the node that receives it proposes ContinueImport for the user instead",
    "ResumeImport": "the node that receives it proposes ContinueImport for the user instead",
    "FinishHostImport": "the node that receives it proposes ContinueHostImport for the user instead",
    "ResumeHostImport": "the node that receives it proposes ContinueHostImport for the user instead",
    "SyncAddresses": "the node that receives it proposes CompareAddresses for the user instead",
    "RepairAddresses": "the node that receives it proposes CompareAddresses for the user instead",
}
# Reports that a node sends with the identity of the user whose request it replaces.
SENT_FOR_USERS = {
    "RecordImage",
    "RecordDistributionImage",
    "StoreCertificate",
    "StorePortalCertificate",
    "StoreAcmeAccount",
    "StorePortalAcmeAccount",
    "SaveSshKey",
    "RenameSshKey",
    "RemoveSshKey",
    "CreateReplicas",
    "BeginClusterSelftest",
    "CreateImport",
    "ContinueImport",
    "ContinueHostImport",
    "CompareAddresses",
}
# Tables that only record requests. A batch writes them even if it is refused for every VM.
RECORDS = {"event", "event_owner", "operation", "operation_key", "batch_result"}
# Events that a node writes when it has done what a user requested.
RESULTS = {
    "vm.snapshot-created",
    "vm.snapshot-reverted",
    "vm.snapshot-deleted",
    "vm.cloned",
    "vm.rebuilt",
    "vm.import-done",
    "vm.network-reset",
    "vm.uefi-reset",
    "vm.ssh-keys-added",
    "vm.password-set",
    "vm.task-failed",
    "vm.disk-added",
    "vm.disk-enlarged",
    "vm.disk-removed",
    "vm.interface-added",
    "vm.interface-changed",
    "vm.address-removed",
    "vm.interface-removed",
    "vm.migrated",
    "vm.migration-failed",
    "vm.disks-moved",
    "vm.replicated",
    "vm.unreplicated",
    "vm.destroyed",
    "vm.request-expired",
    "vm.firewall-failed",
    "image.ready",
    "image.failed",
    "disk.deleted",
    "center.certificate.failed",
    "portal.certificate.failed",
}


class Applied(NamedTuple):
    """A command that has succeeded."""

    envelope: Envelope
    has_changed_rows: bool
    events: tuple[Event, ...]

    @property
    def is_change(self) -> bool:
        return not self.envelope.actor.is_node and (self.has_changed_rows or bool(self.events))

    @property
    def sender(self) -> tuple[str, str, str]:
        return self.envelope.actor.name, self.envelope.actor.address, self.envelope.reason


def named(event: Event) -> tuple[str, str, str]:
    return event.actor, event.actor_address, event.why


def is_for_users(name: str) -> bool:
    return name in SENT_FOR_USERS or not REGISTRY.commands[name].action.permission.endswith(".report")


class AuditedEngine(Engine):
    """Sends reports as their node, and each other command as a user with a reason of its own."""

    def __init__(self) -> None:
        self.applied: list[Applied] = []
        self._tables: dict[str, list[Row]] = {}
        self._has_changed_rows = False
        super().__init__()

    def _apply(self, entry: Entry) -> ApplyResult:
        result = super()._apply(entry)
        written = {name: self.rows(f"SELECT * FROM {name}") for name in result.changed_tables if name not in RECORDS}
        self._has_changed_rows = any(rows != self._tables.get(name) for name, rows in written.items())
        self._tables |= written
        return result

    def run(self, command: Command, *, actor: Actor = ADMIN, node: str = NODE, **options: Any) -> Any:
        is_issued = isinstance(command, StoreCertificate | StorePortalCertificate) and command.order  # by the node
        if is_for_users(type(command).action.name) and not is_issued:
            actor = USER if actor == ADMIN else actor
            options["reason"] = f"ticket {len(self.log)}"
        elif actor == ADMIN:
            actor = Actor("node", f"node:{node}", node, Role.ADMIN)
        result = super().run(command, actor=actor, node=node, **options)
        entry = self.log[-1]
        events = events_of_entry(self.reader, entry.index)
        self.applied.append(Applied(codec.decode_envelope(entry.commands[0]), self._has_changed_rows, events))
        return result


@pytest.fixture(scope="module")
def history() -> Iterator[list[Applied]]:
    engine = AuditedEngine()
    record_log(engine)
    yield engine.applied
    engine.close()


@pytest.mark.parametrize("name", [name for name in REGISTRY.commands if is_for_users(name)])
def test_request_that_changes_anything_writes_event_with_user_address_and_reason(history: list[Applied], name: str):
    changes = [applied for applied in history if applied.envelope.name == name and applied.is_change]
    if name in WITHOUT_EVENT:
        assert [applied.events for applied in changes if applied.events] == [], "take it out of WITHOUT_EVENT"
        return
    assert changes, "let it succeed in tests/support/recorded_log.py"
    for applied in changes:
        assert {named(event) for event in applied.events} == {applied.sender}, "call tx.event, or start an operation"


def test_listed_commands_exist():
    assert WITHOUT_EVENT.keys() | SENT_FOR_USERS <= REGISTRY.commands.keys()


def test_result_that_node_reports_names_sender_of_an_earlier_request_about_its_object(history: list[Applied]):
    senders: dict[str, set[tuple[str, str, str]]] = {}
    attributed = set()
    for applied in history:
        for event in applied.events:
            if not applied.envelope.actor.is_node:
                senders.setdefault(event.subject_id, set()).add(applied.sender)
            elif event.actor_kind != "node":
                assert named(event) in senders[event.subject_id], event
                attributed.add(event.kind)
    assert RESULTS - attributed == set()


def test_every_event_has_a_text(history: list[Applied]):
    codes = {event.text_said and event.text_said.code for applied in history for event in applied.events}
    assert codes - MESSAGES.keys() == set(), "add them to event_messages in the manifest"
