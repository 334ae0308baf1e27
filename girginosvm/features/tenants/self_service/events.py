"""The events that tenants see: the listed kinds, from the time when the VM belonged to their customer."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.shared.actors import actor_kind
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.self_service.operations import describe_actor
from girginosvm.features.tenants.self_service.responses import Event
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# Tenants get the operators' text of these kinds, with those of its values that are named below.
UNCHANGED_KINDS: Final = (
    "vm.address-added",
    "vm.address-removed",
    "vm.created",
    "vm.destroying",
    "vm.destroyed",
    "vm.disk-enlarged",
    "vm.firewall-set",
    "vm.forward-added",
    "vm.forward-changed",
    "vm.forward-removed",
    "vm.hibernated",
    "vm.interface-added",
    "vm.interface-removed",
    "vm.left-off",
    "vm.lost",
    "vm.memory-discarded",
    "vm.password-set",
    "vm.reboot-asked",
    "vm.rebuilt",
    "vm.restored",
    "vm.reverse-name-set",
    "vm.snapshot-created",
    "vm.snapshot-deleted",
    "vm.snapshot-reverted",
    "vm.ssh-keys-added",
    "vm.start-asked",
    "vm.stop-asked",
    "vm.suspended",
    "vm.throttled",
    "vm.traffic-low",
    "vm.unsuspended",
    "vm.unthrottled",
)
SHOWN_VALUES: Final = frozenset(
    ("name", "address", "backup", "host", "image", "mac", "mbit_s", "number", "numbers", "size", "snapshot", "user")
) | frozenset(("used", "volume", "renews", "former", "forward", "vm_port"))
# The operators' texts of these kinds have a reason of the host, a destination or a setting that tenants do not know.
_OWN_TEXTS: Final = {
    "vm.backed-up": phrase("VM {name} was backed up", name=""),
    "vm.backup-deleted": phrase("a backup of VM {name} was deleted", name=""),
    "vm.backup-failed": phrase("a backup of VM {name} has failed", name=""),
    "vm.console-opened": phrase("a console of VM {name} was opened", name=""),
    "vm.interface-changed": phrase("an interface of VM {name} was changed", name=""),
    "vm.changed": phrase("the settings of VM {name} were changed", name=""),
    **{f"vm.{state}": event_text(f"vm.{state}.bare") for state in ("running", "paused", "stopped", "crashed")},
}
# The event of the move to a customer has the name that the VM had before. A backup may be that of an earlier customer,
# so tenants see only their own deletions of backups. This is read along a timeline.
OF_OWNED_VMS: Final = f"""SELECT e.*, w.vm, e.log_index * 1000000 + e.n AS position, e.log_index AS created_index
  FROM event e CROSS JOIN vm_owner w ON +e.log_index >= w.since_index AND w.vm = iif(e.noun = 'vm', e.subject_id,
    (SELECT object FROM event_owner WHERE log_index = e.log_index AND n = e.n))
  AND (e.noun = 'vm' OR instr(e.actor, '{TENANT_KIND}:' || w.customer || ':') = 1)
  WHERE e.kind IN ({", ".join(map(repr, (*UNCHANGED_KINDS, *_OWN_TEXTS)))})
  AND (e.log_index > w.since_index OR e.kind NOT IN ('vm.changed', 'vm.backup-failed'))
  AND (e.kind <> 'vm.console-opened' OR e.actor GLOB 'tenant:*')"""


class EventRow(Record, frozen=True, kw_only=True):
    """The columns of an event that a tenant's answer is made from."""

    id: str
    at_ms: int
    kind: str
    vm: str
    text: str
    actor: str
    actor_name: str


def to_event(reader: Reader, row: EventRow, customer: str) -> Event:
    """Convert a row to the answer for a tenant of this customer."""
    stored = decode_message(row.text, f"event.{row.kind}") or event_text(row.kind)
    name = str(stored.values.get("name", ""))
    if own_text := _OWN_TEXTS.get(row.kind):
        text = Message(own_text.code, {"name": name})
    else:
        text = Message(stored.code, {key: value for key, value in stored.values.items() if key in SHOWN_VALUES})
    is_system = actor_kind(reader, row.actor, row.actor_name) in ("node", "system")
    kind, actor = describe_actor(customer, row.actor, row.actor_name, is_system=is_system)
    return Event(
        id=row.id,
        at=rfc3339(row.at_ms),
        kind=row.kind,
        vm=row.vm,
        vm_name=name,
        text=text.text,
        text_said=text,
        actor_kind=kind,
        actor=actor,
    )
