"""Chooses the objects and values of an action from what the queries of a cluster show."""

from __future__ import annotations

import itertools
from random import Random


class NoChoice(Exception):
    """The cluster has nothing that the action could be about."""


class Choices:
    """Actions of one step tend to choose the same VM and its objects, since faults arise where they meet."""

    def __init__(self, run):
        self._run, self.random = run, Random(run.world.seed)
        self._numbers = itertools.count(1)
        self.begin_step()

    def begin_step(self):
        self.step = []  # its actions so far, each with its fields
        self._recent = set()  # the names of the objects that they concern
        self.checked_disks = self._run.markers.checked_disks(self.cluster)  # only these may be deleted

    def note(self, action, fields):
        self.step.append((action, fields))
        self._recent.update(value for value in fields.values() if isinstance(value, str))
        if vm := self._run.find_vm(fields.get("vm") or fields.get("name")):
            self._recent.update((vm.node, vm.image, vm.disks[0].pool))

    @property
    def cluster(self):
        return self._run.cluster

    def one(self, *values):
        if not values:
            raise NoChoice
        return self.random.choice(values)

    def chance(self, probability=0.5):
        return self.random.random() < probability

    def number(self):
        return next(self._numbers)

    def name(self, prefix):
        return f"{prefix}{self.number()}"

    def item(self, query, where=lambda item: True, /, **fields):
        """An item of a list."""
        return self._prefer_recent([item for item in self.cluster.list(query, **fields) if where(item)])

    def at_most(self, count, query):
        """Give the action up if a list has that many items, since a small cluster settles faster."""
        if len(self.cluster.list(query)) >= count:
            raise NoChoice
        return {}

    def vm(self, where=lambda vm: True):
        return self._prefer_recent([vm for vm in self.cluster.vms() if where(vm)])

    def suitable_vm(self, *conditions):
        """A VM for which the command should be accepted, and now and then any other."""
        is_any = self.chance(0.15)
        return self.vm(lambda vm: is_any or all(condition(self, vm) for condition in conditions))

    def vm_names(self):
        return sorted({self.vm().name for _ in range(2)})

    def node(self, where=lambda node: True):
        return self._prefer_recent([node for node in self.cluster.nodes if where(node)]).name

    def pool(self):
        return "default" if self.chance(0.3) else self.item("ListPools").name

    def network(self):
        return self.item("ListNetworks").name

    def image(self, *, iso=False):
        return self.item("ListImages", lambda image: image.iso == iso).name

    def snapshots(self, vm):
        return [snapshot.name for snapshot in self.cluster.list("ListSnapshots", vm=vm.id)]

    def has_lost_cache(self, vm):
        """Whether a power loss has cost a copy of a VM's disks a write, which a user who promotes it would give up."""
        return any(copy.has_lost_cache for copy in self._copies(vm))

    def has_failed_copy(self, vm):
        return any(copy.fails or copy.disk == "missing" for copy in self._copies(vm))

    def has_unreported_error(self, vm):
        """Whether the standby node's copy has failed unnoticed, so that nobody can warn a user who promotes it."""
        if vm.id not in self._run.world.links:
            return False
        is_reported = self.cluster.engine.rows("SELECT 1 FROM replica WHERE vm = ? AND detached", vm.id)
        copies, own = self._run.world.links[vm.id].read().copies, self.cluster.node(vm.node).id
        return any(copy.fails for node, copy in copies.items() if node != own) and not is_reported

    def _copies(self, vm):
        links = self._run.world.links
        return links[vm.id].read().copies.values() if vm.id in links else ()

    def _prefer_recent(self, items):
        recent = [item for item in items if getattr(item, "name", "") in self._recent]
        return self.one(*(recent if recent and self.chance(0.6) else items))


def runs(choices, vm):
    return vm.state == "running"


def is_own(choices, vm):
    return not vm.adopted


def is_replicated(choices, vm):
    return vm.disks[0].path.startswith("/dev/drbd")


def has_snapshots(choices, vm):
    return bool(choices.snapshots(vm))


def has_changeable_disks(choices, vm):
    return not vm.adopted


def is_plain(choices, vm):
    return has_changeable_disks(choices, vm) and not is_replicated(choices, vm)


def can_have_snapshots(choices, vm):
    thick = {pool.name for pool in choices.cluster.list("ListPools") if pool.kind in ("lvm", "lun")}
    return not vm.adopted and thick.isdisjoint(disk.pool for disk in vm.disks)
