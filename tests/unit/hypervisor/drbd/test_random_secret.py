"""Which secret DRBD 9 has after each order of calls. `drivers/test_drbd_failures.py` has the effect on real DRBD."""

from itertools import product
from unittest.mock import AsyncMock

import pytest

from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.drbd import kernel_module, replicas, resources, roles
from girginosvm.hypervisor.process import ProcessResult

NODES = (ReplicaNode("n1", 0, "192.0.2.1"), ReplicaNode("n2", 1, "192.0.2.2"))
SPEC = ReplicaSpec(vm="v", node="n2", nodes=NODES, port=7789, secret="s", disks=(ReplicaDisk(0, 1000, "/v.raw", 4096),))
STATUS = "exists resource name:v role:Primary\nexists connection name:v peer-node-id:0 conn-name:n1 connection:{}"
FENCING, TWO_PRIMARIES = "fencing", "two primaries"


@pytest.fixture
def options():
    """The options of the connection in the kernel."""
    return {"shared-secret": SPEC.secret, "connection": "Connected"}


@pytest.fixture
def switch(options, tmp_path, monkeypatch):
    async def run(*argv, **_):
        if argv[0] == "drbdadm":  # it sends all options of the resource file
            options["shared-secret"] = SPEC.secret
        options.update(word[2:].split("=") for word in argv if word.startswith("--") and "=" in word)
        allowed = "allow-two-primaries yes;" * (options.get("allow-two-primaries") == "yes")
        return ProcessResult(code=0, out=f'{allowed} shared-secret "{options["shared-secret"]}";', err="", took_ms=0)

    def call(option, is_on):
        if option == FENCING:
            return driver.set_fencing("v", enabled=is_on)
        return driver.allow_two_primaries("v", allowed=is_on)

    for module in (resources, roles):
        monkeypatch.setattr(module, "run", run)
    read_status = AsyncMock(side_effect=lambda *_: STATUS.format(options["connection"]))
    monkeypatch.setattr(resources, "run_checked", read_status)
    monkeypatch.setattr(resources.Resources, "write_config", AsyncMock())
    monkeypatch.setattr(kernel_module, "loaded_version", lambda: 9)
    monkeypatch.setattr(kernel_module, "require_safe_for_failover", lambda: None)
    driver = replicas.DrbdReplicas(tmp_path)
    driver._resources.write(SPEC, complete=True)
    return call


@pytest.mark.parametrize("calls", list(product(product((FENCING, TWO_PRIMARIES), (True, False)), repeat=3)))
async def test_secret_is_random_exactly_while_fencing_is_on_and_two_primaries_are_allowed(switch, options, calls):
    wanted = {}
    for option, is_on in calls:
        wanted[option] = is_on
        await switch(option, is_on)
        assert (options["shared-secret"] != SPEC.secret) == (sum(wanted.values()) == 2)


@pytest.mark.parametrize("option", [FENCING, TWO_PRIMARIES])
async def test_secret_returns_after_the_other_host_has_forbidden_two_primaries_and_is_lost(switch, options, option):
    await switch(FENCING, True)
    await switch(TWO_PRIMARIES, True)
    options |= {"allow-two-primaries": "no", "connection": "Connecting"}
    await switch(option, False)
    assert options["shared-secret"] == SPEC.secret
