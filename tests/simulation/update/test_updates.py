"""Updates in virtual time: kills at every step, nodes that fail or stay away, and users who change their mind."""

from __future__ import annotations

from functools import partial

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update import bundles
from girginosvm.features.administration.update.commands import (
    AbandonUpdate,
    ConfirmUpdate,
    ResumeUpdate,
    RollBackUpdate,
)
from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.simulation.update import updating_cluster
from tests.support.releases import Publisher
from tests.support.update_records import NEW, OLD

FOR_EVER_S = 10**9


@pytest.fixture(scope="module")
def simulate(tmp_path_factory):
    publisher = Publisher(tmp_path_factory.mktemp("publisher"))
    return partial(updating_cluster.simulate, releases={version: publisher.bundle(version) for version in (OLD, NEW)})


def set_host(node, **values):
    with node.state.edit("releases") as section:
        section.update(values)


def states(cluster):
    return [node.state for node in cluster.status.nodes]


def at_step(cluster, number, action):
    """Call ``action`` with the node that takes the step with this number, counted from now."""
    end = len(cluster.steps) + number
    cluster.on_step = lambda node: len(cluster.steps) == end and action(node)


async def update_and_roll_back(cluster):
    await cluster.apply()
    await cluster.reach("installed")
    assert set(await cluster.installed()) == {NEW}
    cluster.run(RollBackUpdate())
    await cluster.reach("rolled-back")
    assert set(await cluster.installed()) == {OLD}
    assert {node.restarts for node in cluster.nodes} == {2}
    return len(cluster.steps)


@pytest.mark.parametrize(("voters", "observers"), [(1, 0), (2, 0), (3, 1), (5, 2)])
def test_each_node_restarts_once_for_the_update_and_once_for_the_rollback(simulate, voters, observers):
    """Fails if a node does not get the new release and then the old one with two restarts in all, if it restarts out of
    its turn or before the backup, or if a cluster of three or more voters loses its quorum."""
    simulate(update_and_roll_back, voters=voters, observers=observers)


def test_observers_come_first_and_the_leader_last(simulate):
    async def scenario(cluster):
        await cluster.apply()
        await cluster.reach("installed")
        assert cluster.turns == ["n4", "n5", "n2", "n3", "n1"]

    simulate(scenario, observers=2)


FAULTS = {
    "leader": lambda cluster, node: (cluster.leader or node).stop(3),
    "node": lambda cluster, node: node.stop(1),
    "power": lambda cluster, node: node.stop(40, power_off=True),
    "all": lambda cluster, node: [each.stop(30, power_off=True) for each in cluster.nodes],
}


@pytest.mark.parametrize("stride", [17, pytest.param(1, marks=pytest.mark.soak)])
@pytest.mark.parametrize("fault", FAULTS)
def test_update_and_rollback_continue_after_a_fault_at_any_step(simulate, fault, stride):
    """Fails if, after the fault, the update or the rollback does not end within 400 s with its release on all nodes, if
    a node does not restart exactly twice, or if a voter shares its turn with another node."""

    async def scenario(number, cluster):
        cluster.has_faults = True
        at_step(cluster, number, partial(FAULTS[fault], cluster))
        await update_and_roll_back(cluster)

    for number in range(1 + list(FAULTS).index(fault) % stride, simulate(update_and_roll_back), stride):
        simulate(partial(scenario, number))


@pytest.mark.parametrize("stride", [9, pytest.param(1, marks=pytest.mark.soak)])
def test_rollback_at_any_step_of_an_update_leaves_all_nodes_with_the_old_release(simulate, stride):
    async def count(cluster):
        await cluster.apply()
        await cluster.reach("installed")
        return len(cluster.steps)

    async def scenario(number, cluster):
        at_step(cluster, number, lambda _: cluster.run(RollBackUpdate()))
        await cluster.apply()
        await cluster.reach("rolled-back")
        await cluster.run_for(20)
        assert set(await cluster.installed()) == {OLD}

    for number in range(1, simulate(count), stride):
        simulate(partial(scenario, number))


def test_unhealthy_node_returns_and_stops_the_update_until_it_is_resumed(simulate):
    async def scenario(cluster):
        set_host(cluster.nodes[2], unhealthy="libvirt does not answer")
        await cluster.apply()
        await cluster.reach("stopped")
        await cluster.run_for(60)
        assert (await cluster.installed(), cluster.status.code) == ([OLD, NEW, OLD], "update-returned")
        assert cluster.status.why.startswith("node n3: ")
        set_host(cluster.nodes[2], unhealthy="")
        first_backup = cluster.status.backup
        cluster.run(ResumeUpdate())
        await cluster.reach("installed")
        assert (await cluster.installed(), cluster.nodes[1].restarts) == ([NEW] * 3, 1)
        assert cluster.status.backup != first_backup

    simulate(scenario)


@pytest.mark.parametrize("code", ["update-check-failed", "update-unhealthy", "update-backup-failed"])
def test_no_node_is_changed_if_a_check_or_the_backup_fails(simulate, code):
    async def scenario(cluster):
        last = cluster.nodes[-1]
        set_host(last, check_fails="an unknown setting" * (code == "update-check-failed"))
        last.findings = [phrase("{text}", text="the disk is full")] * (code == "update-unhealthy")
        cluster.backup_problem = "the disk is full" * (code == "update-backup-failed")
        await cluster.apply()
        await cluster.reach("stopped")
        await cluster.run_for(30)
        assert (cluster.turns, cluster.status.code) == ([], code)
        cluster.run(AbandonUpdate())
        await cluster.run_for(5)
        assert not cluster.status.level_held
        assert [path for node in cluster.nodes for path in bundles.directory(node.settings).iterdir()] == []

    simulate(scenario)


def test_each_node_refuses_a_bundle_that_another_node_has_changed(simulate):
    async def scenario(cluster):
        late = cluster.nodes[3]
        late.stop(100)
        await cluster.run_for(10)
        await cluster.apply()
        await cluster.reach("installed")
        for node in cluster.voters:
            (path,) = bundles.directory(node.settings).iterdir()
            path.write_bytes(path.read_bytes().replace(b"package\n", b"pAckage\n"))
        await cluster.wait_until(lambda: cluster.status.code)
        assert (cluster.status.code, late.restarts) == ("release-changed", 0)
        assert list(bundles.directory(late.settings).iterdir()) == []

    simulate(scenario, observers=1)


def test_findings_of_doctor_can_be_overridden(simulate):
    """Fails if a node's critical finding does not stop the update, or if the update is not installed within 400 s after
    it was resumed with `force`."""

    async def scenario(cluster):
        cluster.nodes[1].findings = [phrase("{text}", text="a fault that the release corrects")]
        await cluster.apply()
        await cluster.reach("stopped")
        cluster.run(ResumeUpdate(force=True))
        await cluster.reach("installed")

    simulate(scenario)


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_unreachable_observer_is_updated_when_it_returns(simulate, is_confirmed):
    async def scenario(cluster):
        late = cluster.nodes[3]
        late.stop(200, power_off=True)
        await cluster.run_for(10)
        await cluster.apply()
        await cluster.reach("installed")
        assert states(cluster) == ["done", "done", "done", "pending"]
        if is_confirmed:
            cluster.run(ConfirmUpdate())
        await cluster.wait_until(lambda: states(cluster) == ["done"] * 4)
        assert await cluster.installed() == [NEW] * 4

    simulate(scenario, observers=1)


def test_no_voter_restarts_while_another_is_away(simulate):
    async def scenario(cluster):
        await cluster.apply()
        await cluster.wait_until(lambda: states(cluster)[1] == "turn")
        cluster.on_step = lambda node: states(cluster)[1] == "done" and cluster.nodes[1].stop(100)
        await cluster.run_for(60)
        assert (cluster.turns, "would cost the quorum" in cluster.status.why) == (["n2"], True)
        cluster.on_step = lambda node: None
        await cluster.reach("installed")

    simulate(scenario)


@pytest.mark.parametrize("decision", [AbandonUpdate, RollBackUpdate])
def test_node_that_waits_in_its_turn_says_why_and_installs_nothing_that_is_no_longer_wanted(simulate, decision):
    async def scenario(cluster):
        cluster.on_step = lambda node: states(cluster)[1] == "turn" and cluster.nodes[2].stop(20)
        await cluster.apply()
        await cluster.wait_until(lambda: "would cost the quorum" in cluster.status.why)
        cluster.on_step = lambda node: None
        cluster.run(decision())
        await cluster.run_for(40)
        assert (cluster.turns, cluster.status.level_held) == ([], False)

    simulate(scenario)


def test_node_does_not_restart_if_another_voter_fails_while_it_announces_the_restart(simulate):
    async def scenario(cluster):
        def fail_once(node):
            if cluster.status.nodes[1].step == "prepare":
                cluster.on_step = lambda node: None
                cluster.nodes[2].stop(60)

        cluster.on_step = fail_once
        await cluster.apply()
        await cluster.wait_until(lambda: cluster.nodes[2].agent is None)
        await cluster.run_for(40)
        assert (cluster.turns, "would cost the quorum" in cluster.status.why) == ([], True)
        await cluster.reach("installed")

    simulate(scenario)


def test_turn_outlasts_a_report_of_progress_that_fails(simulate):
    async def scenario(cluster):
        run, refused = cluster.run, []

        def refuse_progress(command, node=""):
            if getattr(command, "step", "") in ("install", "watch"):
                refused.append(node)
                raise Conflict("refused", "the report was not taken")
            return run(command, node)

        cluster.run = refuse_progress
        await cluster.apply()
        await cluster.reach("installed")
        assert (set(refused), cluster.turns) == ({node.id for node in cluster.nodes}, ["n2", "n3", "n1"])

    simulate(scenario)


def test_update_stops_for_a_node_that_is_off_in_its_turn_and_continues_when_that_has_ended(simulate):
    """Fails if the update does not report `update-node-silent` while the node is off, or is not installed without a
    user's request after the node is back."""

    async def scenario(cluster):
        cluster.has_faults = True
        await cluster.apply()
        await cluster.wait_until(lambda: cluster.turns)
        cluster.nodes[1].stop(1400, power_off=True)
        await cluster.wait_until(lambda: cluster.status.code == "update-node-silent", 1300, tick_s=20)
        await cluster.run_for(150, tick_s=20)
        await cluster.reach("installed")

    simulate(scenario)


def test_node_that_returns_after_its_turn_was_given_up_does_not_restart(simulate):
    async def scenario(cluster):
        cluster.on_step = lambda node: states(cluster)[3] == "turn" and cluster.nodes[3].stop(1300 - cluster.now_s)
        await cluster.apply()
        await cluster.wait_until(lambda: states(cluster)[3] == "turn")
        await cluster.wait_until(lambda: cluster.status.code == "update-turn-missed", 1400, tick_s=20)
        assert cluster.turns == []

    simulate(scenario, observers=1)


def test_node_that_joins_is_updated_and_one_that_is_removed_in_its_turn_is_not_waited_for(simulate):
    async def scenario(cluster):
        await cluster.apply()
        await cluster.wait_until(lambda: cluster.turns)
        lost = cluster.nodes[3]
        lost.stop(FOR_EVER_S, power_off=True)
        cluster.add_node()
        await cluster.run_for(10)
        cluster.run(RemoveMember(member=lost.id, lost=True))
        cluster.nodes.remove(lost)
        await cluster.reach("installed")
        assert (cluster.turns, await cluster.installed()) == (["n4", "n5", "n2", "n3", "n1"], [NEW] * 4)

    simulate(scenario, observers=1)


def test_hold_of_the_level_ends_after_a_day(simulate):
    async def scenario(cluster):
        await cluster.apply()
        await cluster.reach("installed")
        await cluster.run_for(23 * 3600, tick_s=3600)
        assert cluster.status.level_held
        await cluster.run_for(3600 + 120, tick_s=120)
        assert (cluster.status.state, cluster.status.level_held) == ("confirmed", False)

    simulate(scenario, voters=1)


def test_confirmed_update_that_has_kept_the_level_is_rolled_back(simulate):
    async def scenario(cluster):
        await cluster.apply()
        await cluster.reach("installed")
        cluster.run(ConfirmUpdate())
        await cluster.run_for(120)
        cluster.run(RollBackUpdate())
        await cluster.reach("rolled-back")
        assert set(await cluster.installed()) == {OLD}

    simulate(scenario)
