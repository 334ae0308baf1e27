"""Puts the real driver of pools on LUNs on top of the fake single steps. Each agent has its own."""

from __future__ import annotations

from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.lun.pools import LunPools


class _Connections:
    """The interface ``Connections``, in the host's section ``lun_pools``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def load(self) -> dict[str, str]:
        return dict(self._state.section("lun_pools"))

    def save(self, pools: dict[str, str]) -> None:
        with self._state.edit("lun_pools") as section:
            section.clear()
            section.update(pools)


def luns_of(state: FakeHostState) -> Luns:
    """Return the driver ``Luns`` of the agent that runs on this host."""
    if state.agent.luns is None:
        state.agent.luns = with_failpoints(FakeLuns(state), "luns")
    return state.agent.luns


def lun_pools_of(state: FakeHostState) -> LunPools:
    """Return the driver of the pools on LUNs of that agent."""
    if state.agent.lun_pools is None:
        state.agent.lun_pools = LunPools(luns_of(state), _Connections(state))
    return state.agent.lun_pools
