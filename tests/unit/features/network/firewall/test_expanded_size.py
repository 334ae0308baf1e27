"""The addresses of a firewall are limited as they are after expansion, since each read of it merges them all."""

from contextlib import closing

import pytest

from girginosvm import __version__
from girginosvm.core.errors import Invalid
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.network.firewall.commands import ApplyFirewall, SetFirewall
from girginosvm.features.network.firewall.effective_rules import EffectiveRules
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.queries import CheckPacket
from girginosvm.features.network.firewall.rules import FirewallRule, normalize
from girginosvm.features.network.firewall.size_limit import oversized_firewalls
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_vm


def test_group_that_a_source_repeats_is_stored_once():
    (rule,) = normalize([FirewallRule(protocol="tcp", ports="22", source="group:a group:a group:a")])
    assert list(rule.remote) == ["group:a"]


def test_firewall_with_192_000_addresses_in_its_groups_is_refused(engine):
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]

    def add_group(number):
        addresses = [f"10.{number}.{n >> 7}.{n % 128 * 2}" for n in range(12_000)]
        sources = (" ".join(addresses[start::3]) for start in range(3))
        rules = tuple(FirewallRule(protocol="tcp", ports="22", source=source) for source in sources)
        engine.run(SetGroup(name=f"g{number}", rules=rules))
        return f"g{number}"

    with pytest.raises(Invalid):
        engine.run(SetFirewall(vm=vm, groups=tuple(map(add_group, range(16)))))


def rules_with(count, network=0):
    """Rules with this many addresses, and one port for each 4,000."""
    addresses = [f"10.{network}.{n >> 7}.{n % 128 * 2}" for n in range(count)]
    sources = (",".join(addresses[start : start + 4000]) for start in range(0, count, 4000))
    return tuple(FirewallRule(protocol="tcp", ports="22", source=source) for source in sources)


def test_group_cannot_grow_beyond_the_room_in_the_firewall_of_a_member(engine):
    engine.furnish()
    engine.run(SetGroup(name="a"))
    engine.run(SetFirewall(vm=create_vm(engine, "web")["vm"], rules=rules_with(12_000), groups=("a",)))
    engine.run(SetGroup(name="a", rules=rules_with(7995, 1)))
    with pytest.raises(Invalid, match="VM web would have 20001 "):
        engine.run(SetGroup(name="a", rules=rules_with(7996, 1)))


def test_names_count_in_each_different_list_also_while_their_group_is_empty(engine):
    engine.run(SetGroup(name="a"))
    same = tuple(FirewallRule(protocol="tcp", ports=str(n + 1), source="group:a") for n in range(500))
    engine.run(SetGroup(name="b", rules=same))
    different = tuple(FirewallRule(source=f"group:a,10.0.{n >> 8}.{n & 255}") for n in range(500))
    with pytest.raises(Invalid, match="security group b would have 51000 "):
        engine.run(SetGroup(name="b", rules=different))


def test_stored_firewall_over_the_limit_stays_in_force_is_named_and_can_only_shrink():
    with closing(Engine(level=2)) as engine:
        engine.furnish()
        vm = create_vm(engine, "web")["vm"]
        for number, name in enumerate("abc"):
            engine.run(SetGroup(name=name, rules=rules_with(12_000, number)))
        engine.run(SetFirewall(vm=vm, groups=("a", "b", "c")))
        engine.run(ReportRelease(node=NODE, release=__version__, level=3))
        engine.run(
            RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=engine.machine.pending_schema_steps(3))
        )
        assert oversized_firewalls(engine.reader) == (("web", 36_009),)
        assert CheckPacket(vm=vm, remote="10.2.0.2", port=22).fetch(engine.reader).origin == "group:c"
        with pytest.raises(Invalid):
            engine.run(SetFirewall(vm=vm, rules=(FirewallRule(),)))
        for command in (
            ApplyFirewall(vm=vm),
            SetGroup(name="a", rules=rules_with(9000)),
            SetFirewall(vm=vm, groups=("a", "b")),
        ):
            engine.run(command)
        assert oversized_firewalls(engine.reader) == (("web", 21_006),)


def test_group_that_a_stored_rule_repeats_is_expanded_once(engine):
    engine.furnish()
    engine.run(SetGroup(name="a"))
    engine.run(SetFirewall(vm=create_vm(engine, "web")["vm"], groups=("a",)))
    network, rule = engine.rows("SELECT id FROM network")[0]["id"], FirewallRule(source="group:a," * 8000)
    assert EffectiveRules(engine.reader).remote_addresses(rule, network) == ["192.168.196.2"]
