"""Draws the steps of a walk. A step is a few actions at once; then the cluster settles, and is checked.

`python -m tests.simulation.walk.walk SEED` prints the steps of a seed.
"""

from __future__ import annotations

import sys

from tests.simulation.walk.actions import COMMANDS, INCIDENTS, PREPARED_BY
from tests.simulation.walk.choices import Choices, NoChoice
from tests.simulation.walk.known_faults import KNOWN_FAULTS
from tests.simulation.walk.lone_boots import LONE_BOOTS
from tests.simulation.walk.run import Run
from tests.simulation.walk.world import simulate

STEPS = 60
_PAUSES_S = (0, 0, 0.1, 0.3, 1, 2)
_JOIN_CHANCE = 0.04
_NEW_ACTION_FACTOR = 5  # of the weight of an action that has not succeeded yet
_MAX_FURTHER_STEPS = 120
_FAVOURED_WEIGHT = 30  # added to the usual one
_SEARCH_STEPS = 30


class Walk:
    def __init__(self, run, extra=None):
        self.run, self._choices = run, Choices(run)
        self._actions = COMMANDS | INCIDENTS | (extra or {})

    async def take(self, steps):
        await self._furnish(vms=3)
        for _ in range(steps):
            if len(self.run.cluster.nodes) < 3 and self._choices.chance(_JOIN_CHANCE):
                await self._join_host()
            await self._step()

    async def continue_until(self, event):
        """Take further steps until the event log has this kind of event, since a seed can miss a rare one."""
        for _ in range(_MAX_FURTHER_STEPS):
            if event not in self.run.audit.kinds:
                await self._step()

    async def _furnish(self, vms):
        await self.run.do("upload_image", node=self._choices.node(), name=self._choices.name("image"))
        for _ in range(vms):
            await self._try("CreateVm")
        await self.run.settle()

    async def _join_host(self):
        await self.run.do("set_up_host")
        await self._furnish(vms=2)
        for _ in range(3):
            await self._step()
        await self._act()
        if self._meets_known_fault("join_host", {}):
            await self.run.settle()
        await self.run.do("join_host")

    async def _step(self):
        await self._act()
        await self.run.do("wait", seconds=self._choices.one(0.1, 1, 3))  # the faults end only after this
        await self.run.settle()

    async def _act(self):
        choices, weights = self._choices, self._weights()
        choices.begin_step()
        for number in range(choices.one(1, 2, 3, 4, 5, 6)):
            if number and (seconds := choices.one(*_PAUSES_S)):
                await self.run.do("wait", seconds=seconds)
            await self._draw(weights)
        if not all(node.is_on for node in self.run.cluster.nodes):
            await self._draw(weights)  # somebody reacts to the failure

    def _weights(self):
        succeeded = self.run.world.succeeded
        return [
            weight * (1 if name in succeeded else _NEW_ACTION_FACTOR) for name, (weight, _) in self._actions.items()
        ]

    async def _draw(self, weights):
        while not await self._try(*self._choices.random.choices(list(self._actions), weights)):
            pass

    def _meets_known_fault(self, action, fields):
        return any(fault.is_met_by(self.run, action, fields) for fault in KNOWN_FAULTS)

    async def _try(self, action):
        """Carry out an action, unless it is not possible now or meets a known fault."""
        try:
            fields = self._actions[action][1](self._choices)
        except NoChoice:
            return False
        if self._meets_known_fault(action, fields):
            return False
        await self.run.do(action, **fields)
        self._choices.note(action, fields)
        return True


class _Search(Walk):
    """Favours the wanted actions and those that prepare them, and ends when all wanted ones have succeeded."""

    def __init__(self, run, wanted):
        super().__init__(run)
        self._wanted = wanted

    async def take(self, steps):
        await self._furnish(vms=3)
        if "join_host" in self._favoured():
            await self._join_host()
            await self.run.settle()
        for _ in range(steps):
            if self._favoured():
                await self._step()

    def _favoured(self):
        missing = self._wanted - self.run.world.succeeded
        return missing.union(*(PREPARED_BY.get(name, ()) for name in missing))

    def _weights(self):
        favoured = self._favoured()
        return [weight + _FAVOURED_WEIGHT * (name in favoured) for name, (weight, _) in self._actions.items()]


def search(seed, wanted):
    """Take a short walk that looks for these actions, and return all that have succeeded. Raises BrokenInvariant."""

    async def scenario(world):
        await _Search(await Run.start(world), wanted).take(_SEARCH_STEPS)
        return world.succeeded

    return simulate(scenario, seed)


def walk(seed, steps=STEPS, extra=None, *, has_shared_pools=False, has_lun=False, until_event=None):
    """Take the walk of a seed, and return its ``Run``. ``extra`` has further actions. Raises BrokenInvariant."""

    async def scenario(world):
        run = await Run.start(world, node_count=3 if has_shared_pools or has_lun else 2)
        if has_shared_pools or has_lun:
            await run.do("add_lun_pool" if has_lun else "add_shared_pools")
            await run.do("ArmHa")
            await run.settle()
        walker = Walk(run, extra)
        await walker.take(steps)
        if until_event:
            await walker.continue_until(until_event)
        return run

    return simulate(scenario, seed)


if __name__ == "__main__":
    print("\n".join(walk(int(sys.argv[1]), extra=LONE_BOOTS).history))
