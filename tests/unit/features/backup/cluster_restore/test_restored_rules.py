"""A restore gives a VM its newest firewall, lets a rule for a lost node give way, and names the grants that hold."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.grant.commands import GrantAccess
from girginosvm.features.administration.batch.restores import PreviewRestores
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.placement_rule.commands import CreatePlacementRule
from girginosvm.features.vm.placement_rule.queries import ListPlacementRules
from tests.support.log_recorder import HASH
from tests.support.member_records import FIRST, THIRD
from tests.unit.features.backup.cluster_restore.test_expected_vms import status
from tests.unit.features.backup.cluster_restore.test_recovered_settings import Site

EACH_LOSS = pytest.mark.parametrize("loss", [Site.lose_cluster, Site.lose_node])


def set_labels(site: Site, default_in: str, tag: str) -> None:
    site.engine.run(SetFirewall(vm=site.vm, default_in=default_in))
    site.engine.run(ChangeVm(vm=site.vm, tags=(tag,), notes=tag))


def labels(site: Site) -> tuple[str, str, str]:
    (row,) = site.engine.rows("SELECT tags ->> 0 AS tag, notes FROM vm")
    return find_firewall(site.engine.reader, site.vm).confirmed_policy.default_in, row["tag"], row["notes"]


@EACH_LOSS
def test_lost_vm_gets_the_firewall_and_the_tags_from_after_its_backup(engine, loss):
    site = Site(engine)
    set_labels(site, "accept", "old")
    site.back_up()
    set_labels(site, "drop", "new")
    loss(site)
    site.bring_back()
    assert (labels(site), engine.rows("SELECT * FROM lost_row")) == (("drop", "new", "new"), [])


def test_backup_that_is_newer_than_the_archive_gives_its_firewall(engine):
    site = Site(engine)
    archive_at_ms = engine.now_ms
    set_labels(site, "drop", "new")
    site.back_up()
    set_labels(site, "accept", "old")  # what the archive has
    site.lose_cluster(archive_at_ms)
    site.bring_back()
    assert labels(site) == ("drop", "new", "new")


@EACH_LOSS
def test_hard_rule_for_a_lost_node_gives_way_with_a_remark(engine, loss):
    site = Site(engine)
    engine.run(CreatePlacementRule(name="licence", vms=(site.vm,), on=(THIRD,)))
    site.back_up()
    loss(site)
    (planned,) = PreviewRestores().fetch(engine.reader).items
    assert any("rule licence" in remark.says for remark in planned.remarks)
    assert any("rule licence" in remark for remark in site.bring_back())
    assert [rule.state for rule in ListPlacementRules().fetch(engine.reader).items] == ["broken"]


def test_hard_rule_that_still_has_a_node_holds(engine):
    site = Site(engine)
    site.add_node(FIRST, "n2")
    other = site.policies.value("SELECT min(id) FROM node WHERE id NOT IN (?, ?)", FIRST, THIRD)
    engine.run(CreatePlacementRule(name="licence", vms=(site.vm,), on=(THIRD, other)))
    site.back_up()
    site.lose_node()
    with pytest.raises(Problem, match="licence"):
        site.bring_back()


def test_restored_cluster_lists_the_grants_of_the_archive_that_work(engine):
    site = Site(engine)
    project = site.policies.value("SELECT id FROM project WHERE name = 'default'")
    engine.run(CreateUser(email="ada@example.org", password=HASH, role="none"))
    for name, digit in (("ci", "1"), ("later", "2")):
        engine.run(RecordToken(name=name, role="none", token_hash=digit * 64))
    engine.run(GrantAccess(who="ada@example.org", project=project, role="admin"))
    engine.run(GrantAccess(who="ci", project=project, role="operator"))
    site.lose_cluster()
    engine.run(GrantAccess(who="later", project=project, role="viewer"), node=FIRST)
    assert [(each.who, each.project, each.role) for each in status(engine).grants] == [
        ("ada@example.org", "default", "admin"),
        ("token:ci", "default", "operator"),
    ]
