"""The books of a hosting company: what it has sold, and what it has seen on its hosts. They read no database."""

from __future__ import annotations

import calendar
import itertools
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS


class Plan(NamedTuple):
    vcpu: int
    memory_gb: int
    disk_gb: int
    traffic_gb: int
    period: str


PLANS = {"small": Plan(1, 1, 10, 100, "month"), "large": Plan(2, 2, 20, 200, "order")}


def date_of(at_ms):
    return datetime.fromtimestamp(at_ms / 1000, UTC)


def month_of(at_ms):
    return date_of(at_ms).strftime("%Y-%m")


def months_of(from_ms, until_ms):
    """The name, beginning and end of each month that a span touches."""
    date = date_of(from_ms)
    for number in itertools.count(date.year * 12 + date.month - 1):
        begin, end = (1000 * calendar.timegm((n // 12, n % 12 + 1, 1, 0, 0, 0)) for n in (number, number + 1))
        if begin >= until_ms:
            return
        yield month_of(begin), begin, end


class Track:
    """A value over time, which is None before its first change."""

    def __init__(self):
        self.changes = []

    def set(self, at_ms, value):
        if value != (self.changes[-1][1] if self.changes else None):
            self.changes.append((at_ms, value))

    def spans(self, now_ms):
        """Beginning, end and value, where there is one."""
        for (from_ms, value), (until_ms, _) in itertools.pairwise([*self.changes, (now_ms, None)]):
            if value is not None and from_ms < until_ms:
                yield from_ms, until_ms, value


class Billed(NamedTuple):
    """Whom an object is billed to, and the amounts by the fields of usage that multiply them with the hours."""

    customer: str
    plan: str = ""
    hours: int = 1
    running_hours: int = 0
    vcpu_hours: int = 0
    memory_gb_hours: int = 0
    disk_gb_hours: int = 0
    address_hours: int = 0
    backup_gb_hours: int = 0


AMOUNTS = Billed._fields[2:]


@dataclass
class Service:
    """A VM that was sold. ``cause`` is why it is down if it is, and follows from what the company has last done."""

    id: str
    name: str
    customer: str
    plan: str
    owned_since_ms: int
    disk_gb: int
    owners: set = field(default_factory=set)
    extra_addresses: int = 0
    extra_disk_gb: int = 0
    extra_traffic_gb: int = 0
    base_disk_gb: int = 0
    is_protected: bool = False
    cause: str = "maintenance"
    guest_plan: str = ""  # that of its guest's size; empty without a guest
    node: object = None  # on which it was last seen with a guest
    availability: Track = field(default_factory=Track)  # the customer, and "up" or the cause


class Ledger:
    """``observe`` has to be called often, and after each change of a service."""

    def __init__(self, world):
        self._world = world
        self.services, self.former_services = {}, []
        self.usage = defaultdict(Track)  # by kind and the name of the VM, or the ID of a backup
        self.traffic = []  # time, name of the VM, customer, plan, received and sent bytes

    def observe(self):
        now_ms = self._world.wall_ms()
        running = {vm: node for node in self._world.nodes for vm in node.host.running_vms()}
        for service in self.services.values():
            self._follow_guest(service)
            state = self._state(service, running.get(service.id))
            if state == "up" or service.availability.changes:
                service.availability.set(now_ms, (service.customer, state))
            self.usage["vm", service.name].set(now_ms, _billed(service))

    def close(self, service):
        """End a service now."""
        service.availability.set(self._world.wall_ms(), None)
        self.usage["vm", service.name].set(self._world.wall_ms(), None)
        self.former_services.append(self.services.pop(service.name))

    def _follow_guest(self, service):
        """As the manual says, a guest counts as running while its node cannot report, unless it is taken over."""
        for node in self._world.nodes:
            if live := node.host.state.section("domains").get(service.id, {}).get("live"):
                service.node = node
                service.guest_plan = next(name for name, plan in PLANS.items() if plan.vcpu == live["vcpu"])
                return
        if service.node is None or service.node.agent:
            service.guest_plan = ""

    def _state(self, service, node):
        if node is None:
            return service.cause
        nics = node.host.state.section("domains")[service.id]["live"]["nics"]
        if not all(node.host.frame_filter.passes_frames(nic["tap"]) for nic in nics):
            return service.cause
        return "up" if node.agent else "unknown"

    def expected_usage(self):
        """By month, kind, object, customer and plan: the amounts, and for each how far the hours may be off per second
        by which each of the changes is."""
        totals, weights = defaultdict(Counter), defaultdict(Counter)
        for key, track in self.usage.items():
            for from_ms, until_ms, billed in track.spans(self._world.wall_ms()):
                for month, begin_ms, end_ms in months_of(from_ms, until_ms):
                    row = (month, *key, billed.customer, billed.plan)
                    for name in AMOUNTS:
                        amount = getattr(billed, name)
                        totals[row][name] += amount * (min(until_ms, end_ms) - max(from_ms, begin_ms)) / HOUR_MS
                        weights[row][name] += max(amount, 1) / 3600
        for at_ms, name, customer, plan, received, sent in self.traffic:
            totals[month_of(at_ms), "vm", name, customer, plan].update(received_bytes=received, sent_bytes=sent)
        return totals, weights

    def is_over_its_volume(self, service):
        """Whether a VM has sent more in its present period than its plan and its order include."""
        plan, now = PLANS[service.plan], date_of(self._world.wall_ms())
        day = date_of(service.owned_since_ms).day if plan.period == "order" else 1
        months = [divmod(now.year * 12 + now.month - 1 - back, 12) for back in (0, 1)]
        starts = (datetime(y, m + 1, min(day, calendar.monthrange(y, m + 1)[1]), tzinfo=UTC) for y, m in months)
        start = next(each for each in starts if each <= now)
        own = (row for row in self.traffic if row[1:3] == (service.name, service.customer))
        sent = sum(row[-1] for row in own if date_of(row[0]) >= start)
        return sent > (plan.traffic_gb + service.extra_traffic_gb) * 2**30


def _billed(service):
    """A larger plan is billed from its order on, and a smaller one when the guest has given up the larger size."""
    name = max(service.plan, service.guest_plan or service.plan, key=PLANS.get)
    return Billed(
        service.customer,
        name,
        running_hours=int(bool(service.guest_plan)),
        vcpu_hours=PLANS[name].vcpu,
        memory_gb_hours=PLANS[name].memory_gb,
        disk_gb_hours=service.disk_gb,
        address_hours=1 + service.extra_addresses,
    )
