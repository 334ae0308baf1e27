"""Commands that start and cancel the acceptance test."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest import progress, records
from girginosvm.features.administration.cluster_selftest.anonymous import private_words
from girginosvm.features.administration.cluster_selftest.records import OwnObject, Setup, StepKind
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.image.local_images import add_guest_of_selftest
from girginosvm.state.tx import Tx

# The VMs must start also where the MTU between the nodes is too small for VPCs, which has a step of its own.
_HOME_MTU: Final = 1280
_USUAL_VPC_MTU: Final = 1450
_Networks = Annotated[
    tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=63)], ...],
    field(
        "Also test this network with public addresses. Each node briefly uses one of its addresses.",
        resource="network",
        flag="network",
        separated=True,
        max_length=64,
    ),
]


@action(
    "POST /v1/selftest/cluster",
    cli="cluster selftest run",
    permission="selftest.run",
    summary="Run the acceptance test; also: selftest --cluster",
    audit="start the acceptance test",
    response=dict[str, str],
    status=201,
    levels=(4,),
    examples=("girginosvm selftest --cluster", "girginosvm selftest --cluster --network public"),
)
class StartClusterSelftest(Command, frozen=True, kw_only=True):
    """Each node runs small test VMs in each pool and network, moves and replicates them to the next node, and backs
    them up to each destination. Other VMs are not touched. The cluster deletes all that the test has created, even if
    the test is interrupted. Exit code: 0 passed, 1 failed, 7 some steps could not be tried."""

    networks: _Networks = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        raise Conflict("not-looked-up", phrase("the guest of the test was not built before the command was proposed"))


@action(
    "POST /v1/selftest/cluster/begin",
    permission="selftest.report",
    summary="Start the acceptance test with a given guest",
    audit="start the acceptance test",
    response=dict[str, str],
    status=201,
    levels=(4,),
)
class BeginClusterSelftest(Command, frozen=True, kw_only=True):
    """Sent by the node that received the request of a user."""

    networks: _Networks = ()
    sha256: Annotated[str, field("SHA-256 checksum of the guest's image.", max_length=64)]
    size_bytes: Annotated[int, field("Size of that file in bytes.", ge=1)]

    def apply(self, tx: Tx) -> dict[str, str]:
        return {"run": begin_run(tx, self)}


def begin_run(tx: Tx, request: BeginClusterSelftest, host_run: str = "", only_steps: tuple[StepKind, ...] = ()) -> str:
    """Begin a run, and return its ID. ``host_run`` is the upgrade of hosts that ends with it."""
    if (last := records.last_run(tx)) is not None and not last.has_ended:
        detail = phrase("the acceptance test is already running")
        raise Conflict("selftest-running", detail, hint="girginosvm cluster selftest show")
    hosts = records.present_hosts(tx)
    if not hosts:
        raise Conflict("no-node", phrase("no node is ready for VMs yet; try again in a few seconds"))
    _forget_old_runs(tx)
    run, words = tx.new_id(), private_words(tx)
    name = records.project_name(run)
    image = add_guest_of_selftest(tx, name, hosts[0].id, sha256=request.sha256, size_bytes=request.size_bytes)
    records.store_object(tx, OwnObject(id=image, kind="image", run=run, name=name))
    largest_mtu = tx.value(
        "SELECT max(mtu) FROM network WHERE kind = 'vpc' AND id NOT IN (SELECT id FROM selftest_object)"
    )
    setup = Setup(
        hosts=hosts,
        named_networks=request.networks,
        project=name,
        image=image,
        home_vpc=_create_vpc(tx, run, name, name, _HOME_MTU),
        tested_vpc=_create_vpc(tx, run, f"{name}-vpc", name, largest_mtu or _USUAL_VPC_MTU),
        private_words=words,
        host_run=host_run,
        only_steps=only_steps,
    )
    tx.insert(
        "selftest_run",
        id=run,
        created_index=tx.index,
        state="running",
        started_ms=tx.log_time_ms,
        changed_ms=tx.log_time_ms,
        setup=msgspec.json.encode(setup, order="deterministic").decode(),
    )
    for host in hosts:
        tx.insert("selftest_part", node=host.id, heard_ms=tx.log_time_ms)
    tx.event("selftest.started", "selftest", run, event_text("selftest.started"))
    return run


def _forget_old_runs(tx: Tx) -> None:
    """Keep only the last pass, with which the hosts are compared."""
    passed = records.last_pass(tx)
    tx.execute("DELETE FROM selftest_run WHERE id <> ?", (passed.id if passed else "",))
    tx.execute("DELETE FROM selftest_step WHERE true")


def _create_vpc(tx: Tx, run: str, name: str, project: str, mtu: int) -> str:
    command = CreateVpc(name=name, cidr="10.0.0.0/16", project=project, isolated=True, mtu=mtu, dhcp=False)
    with tx.as_version(2):
        network = command.apply(tx)["network"]
    records.store_object(tx, OwnObject(id=network, kind="network", run=run, name=name))
    return network


@action(
    "POST /v1/selftest/cluster/cancel",
    cli="cluster selftest cancel",
    permission="selftest.run",
    summary="Cancel the acceptance test",
    audit="cancel the acceptance test",
    response=dict[str, str],
    levels=(4,),
)
class CancelClusterSelftest(Command, frozen=True, kw_only=True):
    """The nodes stop their steps, and the cluster deletes what the test has created."""

    def apply(self, tx: Tx) -> dict[str, str]:
        run = records.last_run(tx)
        if run is None or run.state != "running":
            raise Conflict("not-cancellable", phrase("no acceptance test is running"))
        progress.cancel(tx, run)
        return {"run": run.id}
