"""The addresses of a firewall are limited as they are after expansion, since each read of it merges them all."""

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.firewall.commands import SetFirewall
from girginosvm.features.firewall.groups import SetGroup
from girginosvm.features.firewall.rules import FirewallRule, normalize
from tests.support.node_records import create_vm


@pytest.mark.xfail(reason="each repetition is stored, and expanded to all members again", raises=AssertionError)
def test_group_that_a_source_repeats_is_stored_once():
    (rule,) = normalize([FirewallRule(protocol="tcp", ports="22", source="group:a group:a group:a")])
    assert list(rule.remote) == ["group:a"]


@pytest.mark.xfail(reason="rules and groups have limits, but their sum has none", raises=pytest.fail.Exception)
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
