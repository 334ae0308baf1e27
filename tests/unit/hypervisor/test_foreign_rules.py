"""Which connections the firewall of another program certainly drops. tests/e2e/test_debian_network.py has real ones."""

import pytest

from girginosvm.hypervisor.host_network.foreign_rules import parse_iptables, parse_nftables

ACCEPT, DROP = {"accept": None}, {"drop": None}


def equals(left, right):
    return {"match": {"op": "==", "left": left, "right": right}}


def port(right, protocol="tcp"):
    return equals({"payload": {"protocol": protocol, "field": "dport"}}, right)


SENDER = equals({"payload": {"protocol": "ip", "field": "saddr"}}, "192.0.2.12")
STATE = {"ct": {"key": "state"}}


@pytest.mark.parametrize(
    ("policy", "rules", "is_dropped"),
    [
        ("accept", [], False),
        ("drop", [], True),
        ("accept", [[{"counter": {}}, {"reject": None}]], True),
        ("accept", [[port(1996), DROP]], True),
        ("accept", [[SENDER, DROP]], False),
        ("drop", [[SENDER, ACCEPT]], False),
        ("drop", [[SENDER, port(22), ACCEPT]], True),
        ("drop", [[port({"set": [22, {"range": [1995, 1998]}]}), ACCEPT]], False),
        ("drop", [[port("@open"), ACCEPT]], False),
        ("drop", [[port(1996, "udp"), ACCEPT]], True),
        ("drop", [[equals({"meta": {"key": "iif"}}, "lo"), ACCEPT]], True),
        ("drop", [[equals(STATE, ["established", "related"]), ACCEPT]], True),
        ("drop", [[{"vmap": {"key": STATE, "data": {"set": [["established", ACCEPT]]}}}]], True),
        ("drop", [[{"jump": {"target": "empty"}}], [ACCEPT]], False),
        ("drop", [[{"goto": {"target": "empty"}}], [ACCEPT]], True),
    ],
)
def test_table_of_nftables(policy, rules, is_dropped):
    objects = [
        {"set": {"name": "open", "elem": [1996]}},
        {"chain": {"name": "input", "hook": "input", "policy": policy}},
        {"chain": {"name": "empty"}},
        *({"rule": {"chain": "input", "expr": rule}} for rule in rules),
    ]
    table = parse_nftables("filter", objects)
    assert (table.drops("input", "tcp", 1996), table.drops("forward", "tcp", 1996)) == (is_dropped, False)


@pytest.mark.parametrize(
    ("rule", "is_dropped"),
    [
        ("-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", True),
        ("-i lo -j ACCEPT", True),
        ("-p tcp -m tcp --dport 22 -j ACCEPT", True),
        ('-j LOG --log-prefix "a -j ACCEPT "', True),
        ("-p tcp -m multiport --dports 80,1995:1998 -j ACCEPT", False),
        ("-s 192.0.2.0/24 -j ACCEPT", False),
        ("! -i eno1 -j ACCEPT", False),
    ],
)
def test_table_of_iptables(rule, is_dropped):
    table = parse_iptables(f"*filter\n:INPUT DROP [0:0]\n:own - [0:0]\n-A INPUT -j own\n-A own {rule}\nCOMMIT\n")
    assert table.drops("input", "tcp", 1996) == is_dropped


@pytest.mark.parametrize("states", [["new"], ["untracked"], ["new", "untracked"], ["established"]])
@pytest.mark.parametrize("state", ["new", "untracked"])
def test_rule_with_states_accepts_only_packets_in_one_of_them(states, state):
    chain = {"chain": {"name": "input", "hook": "input", "policy": "drop"}}
    tables = (
        parse_nftables("filter", [chain, {"rule": {"chain": "input", "expr": [equals(STATE, states), ACCEPT]}}]),
        parse_iptables(f":INPUT DROP [0:0]\n-A INPUT -m state --state {','.join(states).upper()} -j ACCEPT\n"),
    )
    assert [table.drops("input", "tcp", 1996, state) for table in tables] == [state not in states] * 2


@pytest.mark.parametrize(
    "rule",
    [
        [port("*"), DROP],
        [port({"prefix": {"addr": 1024, "len": 6}}), ACCEPT],
        [{"vmap": {"key": STATE, "data": {"later": []}}}],
        [{"jump": None}],
        ["later"],
    ],
)
def test_rule_of_an_unknown_form_may_accept_and_other_chains_are_still_judged(rule):
    chains = [{"chain": {"name": hook, "hook": hook, "policy": "drop"}} for hook in ("input", "forward")]
    table = parse_nftables("filter", [*chains, {"rule": {"chain": "input", "expr": rule}}])
    assert (table.drops("input", "tcp", 1996), table.drops("forward", "tcp", 1996)) == (False, True)
