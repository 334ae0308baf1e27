"""Compares the answers that a billing system gets with the ledger of the company.

The cluster learns of a change when a node reports it, and the ledger when it next looks at the hosts. So the two may
differ for seconds around each change. The company leaves each state alone for an hour at least, so a wrong state does
not hide in that.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict

from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from tests.simulation.walk.hosting_ledger import AMOUNTS, months_of
from tests.support.feature_engine import START_MS

# The longest that work on a fake host and its report take, such as the copy of a disk.
USAGE_TOLERANCE_S = 10
# A stop is reported at once, and the ledger looks four times a second.
LATE_MS = 1500
# A node notes a sign of life every 5 s. After its boot, it reports when the leader has noticed it.
EARLY_MS = 6000


def ask(cluster, query, /, **fields):
    """Unlike ``Cluster.query``, this never reuses an answer: these depend on the time."""
    return REGISTRY.queries[query](**fields).fetch(cluster.engine.reader)


def usage_differences(world, cluster, ledger):
    expected, weights = ledger.expected_usage()
    found = defaultdict(Counter)
    for month, from_ms, until_ms in months_of(START_MS, world.wall_ms()):
        answer = ask(cluster, "ListUsage", start=rfc3339(from_ms), end=rfc3339(until_ms), limit=1000)
        assert not answer.next
        for row in answer.items:
            key = (month, row.kind, row.object if row.kind == "backup" else row.name, row.customer_id, row.plan)
            found[key].update({name: getattr(row, name) for name in (*AMOUNTS, "received_bytes", "sent_bytes")})
    for key in sorted({*expected, *found}):
        for name in sorted({*expected[key], *found[key]}):
            # A row that only one side has may be that of a few seconds, with the amounts of the largest VM.
            weight = weights[key][name] or 100 / 3600
            tolerance = USAGE_TOLERANCE_S * weight if name in AMOUNTS else 0
            if abs(found[key][name] - expected[key][name]) > tolerance:
                yield f"usage: {key}: {name} is {found[key][name]:.4f}, the ledger has {expected[key][name]:.4f}"


def availability_differences(world, cluster, ledger, customer):
    """Compare each moment of each VM, and then the sums and the percentage with the list."""
    services = (*ledger.services.values(), *ledger.former_services)
    for month, from_ms, until_ms in months_of(START_MS, world.wall_ms()):
        statement = ask(cluster, "ShowCustomerAvailability", customer=customer, month=month)
        sums = {vm.vm: vm for vm in statement.vms}
        for service in services:
            booked = [
                (max(begin_ms, from_ms), min(end_ms, until_ms), state)
                for begin_ms, end_ms, (owner, state) in service.availability.spans(world.wall_ms())
                if owner == customer and begin_ms < until_ms and end_ms > from_ms
            ]
            stated = [
                (parse_time_ms(each.since), parse_time_ms(each.until), each.cause)
                for each in statement.interruptions
                if each.vm == service.id
            ]
            faults = (*_wrong_moments(booked, stated), *_wrong_sums(booked, stated, sums.pop(service.id, None)))
            yield from (f"availability: {service.name} in {month}: {fault}" for fault in faults)
        yield from (f"availability: the ledger has no VM {vm.name}" for vm in sums.values())


def _at(spans, at_ms, default):
    return next((state for from_ms, until_ms, state in spans if from_ms <= at_ms < until_ms), default)


def _wrong_moments(booked, stated):
    edges = sorted({at_ms for span in (*booked, *stated) for at_ms in span[:2]})
    for from_ms, until_ms in itertools.pairwise(edges):
        truth = _at(booked, from_ms, "absent")
        claim = _at(stated, from_ms, "absent" if truth == "absent" else "up")
        tolerance_ms = EARLY_MS if truth == "up" and claim in ("failure", "unknown") else LATE_MS
        if truth != claim and until_ms - from_ms > tolerance_ms:
            yield f"from {rfc3339(from_ms)} for {(until_ms - from_ms) / 1000} s it was {truth}, not {claim}"


def _wrong_sums(booked, stated, sums):
    """The time that the ledger has for the VM, less the listed interruptions, is the time in which it was up."""
    seconds = Counter()
    for from_ms, until_ms, cause in stated:
        seconds[cause] += (until_ms - from_ms) / 1000
    total_s = sum(until_ms - from_ms for from_ms, until_ms, _ in booked) / 1000
    seconds["up"] = total_s - seconds.total()
    for cause in ("up", "user", "suspension", "guest", "maintenance", "failure", "unknown"):
        found_s = getattr(sums, f"{cause}_s", 0)
        if abs(found_s - seconds[cause]) > (2 * LATE_MS / 1000 if cause == "up" else 0.001):
            yield f"{cause}_s is {found_s}, not {seconds[cause]}"
    if (known_s := total_s - seconds["unknown"]) > 3600:
        percent = 100 * (1 - (seconds["maintenance"] + seconds["failure"]) / known_s)
        if abs(sums.available_percent - percent) > 0.001 + 100 * 2 * LATE_MS / 1000 / known_s:
            yield f"it was available for {percent} %, not {sums.available_percent} %"
