"""Checks that the event log names the user, the address and the reason of each request."""

from __future__ import annotations

import itertools
from collections import defaultdict
from typing import NamedTuple

from girginosvm.core.access import Actor, Role

# What nodes observe or decide by themselves, and what the walk does in their name. All other events need a user.
_EVENTS_OF_NODES = {
    *("host_run.turn-began", "host_run.turn-ended", "host_run.stopped", "host_run.done"),
    "vm.brought-twice",
    "backup.copies-missing",
    "vm.copy-returned",
    *("vm.return-remark", "vm.return-ended"),
    *("vm.start-order-timeout", "vm.start-order-ended"),
    *("vm.host-device-lost", "device-mapping.created"),
    "group.brought",
    "group.differs",
    "network.replaced",
    *("cluster.founded", "cluster.level-raised", "membership.token-created", "membership.admitted"),
    *(
        "membership.joined",
        "node.added",
        "node.away",
        "node.back",
        "network.added",
        "network.problem",
        "vm.firewall-failed",
        "pool.added",
    ),
    *("image.ready", "image.copied", "image.problem", "vm.export-expired", "vm.brought"),
    *("vm.running", "vm.stopped", "vm.paused", "vm.crashed", "vm.problem", "vm.request-expired", "vm.firewall-expired"),
    *("vm.copies-connected", "vm.copies-separated", "vm.copies-differ", "vm.protected", "vm.unprotected"),
    *("vm.copy-lost", "vm.replacement-held", "vm.old-copy-restored", "vm.old-copy-retained"),
    "vm.new-copy-given-up",
    *("vm.old-guest-ended", "node.started-without-quorum"),
    *("vm.standby-set", "vm.protection-waits", "vm.protection-stays"),
    *("vm.left-off", "vm.continued", "vm.memory-discarded"),
    "backup.work-taken-over",
    *("pool.node-fenced", "pool.disk-kept", "pool.reservation-lost"),
    *("balance.planned", "balance.move-began"),
    "node.replication-address",
    *("vm.backups-verified", "vm.restore-remark"),
    *("recovery-key.joined", "vm.backup-purged", "vm.backup-undeleted"),
    *("vm.restore-test-passed", "vm.restore-test-unconfirmed", "vm.restore-test-failed"),
    *("vm.drill-passed", "vm.drill-failed", "vm.drill-skipped"),
    *("destination.added", "recovery-key.created", "recovery-key.rotated", "vm.backup-failed", "vm.backup-damaged"),
    *("destination.failing", "destination.working"),
    *("vm.copy-failed", "vm.copy-restored", "vm.copies-retained", "vm.standby-copy-retained"),
    *("vm.failed-over", "vm.failover-held", "vm.flapping", "vm.device-lost", "vm.start-failed", "vm.migration-asked"),
}
_EVENTS_OF_SCHEDULES = {
    *("schedule.failed", "schedule.missed", "vm.start-asked", "vm.stop-asked", "vm.reboot-asked"),
    *("vm.snapshot-created", "vm.snapshot-deleted", "vm.snapshot-left", "vm.task-failed"),
    "vm.snapshot-on-one-node",
}
_EVENTS_AFTER_RESTORE = {"vm.replicas-asked", "vm.replicated", "vm.restore-unreplicated"}
# A node begins or ends a protection in its own name, if the setting of the VM asks for that.
_EVENTS_OF_WISHES = {"vm.replicated", "vm.unreplicated", "vm.unprepared"}
# These name whoever the event before them has named: a user, or a node that evacuates itself or cleans up.
_BEGINNINGS = {
    "vm.migrated": ("vm.migration-asked",),
    "vm.snapshots-elsewhere": ("vm.migration-asked",),
    "vm.migration-failed": (
        "vm.migration-asked",
        "vm.disks-move-asked",
        "vm.disk-move-asked",
        "vm.replicas-asked",
        "vm.unreplicate-asked",
        "vm.protection-ends",
    ),
    "vm.gone": ("vm.destroying",),
    "vm.destroyed": ("vm.destroying",),
    "disk.deleted": ("disk.delete-asked",),
}
_POWER_OFF = ("StopVm", "StopVms", "DestroyVm", "DeleteVms", "SuspendVm", "SuspendCustomer")
_RESUME = ("UnsuspendVm", "UnsuspendCustomer")


class Request(NamedTuple):
    """Each request has a user of its own. ``events``: the kinds of those that name this user."""

    command: str
    user: Actor
    reason: str
    events: set[str]
    subjects: set[tuple[str, str]]  # the same, each with the ID of its object


def _events_after(cluster, index):
    """The events in the order in which they were logged. The list sorts those of one log entry by their IDs."""
    numbers = {row["id"]: row["n"] for row in cluster.engine.rows(f"SELECT id, n FROM event WHERE log_index > {index}")}
    events = cluster.list("ListEvents", filter=f"index>{index}", sort="index")
    return sorted(events, key=lambda event: (event.index, numbers[event.id]))


class Audit:
    def __init__(self):
        self.kinds = set()  # of all events so far
        self._numbers = itertools.count(1)
        self._requests = {}  # by the name of the user
        self._must_be_logged = []
        self._checked_index = defaultdict(int)  # by cluster
        self._scheduled_vms, self._restored_vms = set(), set()
        self._wished_vms = set()  # those whose last change of protection was left to their node
        self._last_request, self._interrupted = {}, {}  # by subject; the latter for a VM that has joined again since
        self._last_actor = {}  # by the subject and the kind of the result that is still to come

    def new_request(self, command):
        number = next(self._numbers)
        user = Actor("token", f"token{number}", f"user{number}", Role.ADMIN, f"2001:db8::{number:x}")
        self._requests[user.name] = Request(command, user, f"ticket {number}", set(), set())
        return self._requests[user.name]

    def expect_event(self, request):
        self._must_be_logged.append(request)

    def find_violations(self, cluster):
        """Check the events since the last call."""
        violations = []
        for event in _events_after(cluster, self._checked_index[cluster]):
            self._checked_index[cluster] = event.index
            self.kinds.add(event.kind)
            violations += self._check(event)
        violations += [
            f"{each.command} of {each.user.name} has no event" for each in self._must_be_logged if not each.events
        ]
        self._must_be_logged.clear()
        return [f"events: {violation}" for violation in violations]

    def _is_scheduled(self, event):
        return event.kind in _EVENTS_OF_SCHEDULES and event.subject_id in self._scheduled_vms

    def _check(self, event):
        request = self._requests.get(event.actor)
        if is_wish := event.kind in ("vm.replicas-asked", "vm.protection-ends") and not request:
            self._wished_vms.add(event.subject_id)
        if event.kind == "vm.brought":
            self._interrupted[event.subject_id] = self._last_request.get(event.subject_id)
        elif request and request.command not in ("RemoveMember", "RecordRecovery", "ResumeImport"):
            self._last_request[event.subject_id] = request
            self._interrupted.pop(event.subject_id, None)
        elif not request and self._interrupted.get(event.subject_id):
            self._interrupted[event.subject_id].events.add(event.kind)
            return  # a node that has lost its cluster continues its work in its own name
        if request:
            request.events.add(event.kind)
            request.subjects.add((event.kind, event.subject_id))
            if (event.actor_address, event.why) != (request.user.address, request.reason):
                yield f"{event.kind} of {event.actor} has address {event.actor_address!r} and reason {event.why!r}"
        # For a protected VM, `ha unprotect` logs the end of the protection in place of the request.
        is_unprepare = request and (request.command, event.kind) == ("UnprepareVm", "vm.unprotected")
        kind = "vm.unreplicate-asked" if is_unprepare else event.kind
        for result, beginnings in _BEGINNINGS.items():
            if kind in beginnings:
                self._last_actor[event.subject_id, result] = request
        if request and request.command in ("RemoveMember", "RecordRecovery", "RecoverVm", "RecoverNode"):
            return  # a user who ends the work of another one keeps their own name
        if request and request.command in (*_POWER_OFF, *_RESUME) and event.kind == "vm.migration-failed":
            return  # so does one who ends a migration with --force, or by the end of a suspension
        if event.kind == "vm.task-failed" and event.text.endswith("taken over by its standby node"):
            return  # and the node or user that takes a VM over
        if event.kind == "vm.migration-failed" and "taken over by another node" in event.text:
            return
        if event.kind == "vm.migration-failed" and "another request for the VM goes first" in event.text:
            return
        if is_wish:
            return
        if event.kind in _EVENTS_OF_WISHES and not request and event.subject_id in self._wished_vms:
            return
        if event.kind == "vm.restored":
            self._restored_vms.add(event.subject_id)
        if event.kind in _EVENTS_AFTER_RESTORE and event.subject_id in self._restored_vms:
            return  # the node replicates the new disks in its own name
        if event.kind in _BEGINNINGS:
            if (begun_by := self._last_actor.get((event.subject_id, event.kind))) is not request:
                yield f"{event.kind} names {event.actor} instead of {begun_by.user.name if begun_by else 'a node'}"
        elif event.kind == "schedule.added":
            self._scheduled_vms.add(event.subject_id)
        elif not (request or event.kind in _EVENTS_OF_NODES or self._is_scheduled(event)):
            yield f"{event.kind} names {event.actor} instead of a user: {event.text}"
