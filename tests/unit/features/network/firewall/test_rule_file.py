"""Rule files as people write them give the same rules, or an error that names the place."""

import argparse
import ipaddress
import json

import msgspec
import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing.arguments import parse
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.rule_fields import RULE_KEYS
from girginosvm.features.network.firewall.groups import SecurityGroup
from girginosvm.features.network.firewall.rule_file import parse_rule_file
from girginosvm.features.network.firewall.rules import FirewallPolicy, FirewallRule, normalize

EXPECTED = (FirewallRule(protocol="tcp", ports="80,8000-8100", source="192.0.2.7,2001:db8::/32"),)


@pytest.mark.parametrize(
    "text",
    [
        '{"rules": [{"protocol": "tcp", "ports": "80,8000-8100", "source": "192.0.2.7,2001:db8::/32"}]}',
        '\ufeff[\r\n\t{"Protocol":"TCP","ports":[80,"8000:8100"],"source":["192.0.2.7/32","2001:DB8:0::/32"],},\r\n]',
        "- {direction: İN, action: Allow, protocol: tcp, ports: 8000 - 8100 80 8050, source: 192.0.2.7 2001:db8::/32}",
        "revision: 3\npolicy:\n rules:\n"
        " - protocol:\xa0tcp\n   ports: 80,8000-8100\n   source: 192.0.2.7,2001:db8::/32",
    ],
)
def test_spellings_give_the_same_rule(text):
    assert normalize(parse_rule_file(text).rules) == EXPECTED


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("# nothing", "it is empty"),
        ('{"rules": [\n{"ports": "22"', "neither JSON nor YAML: line"),
        ("[{action: drop}, {port: 22}]", "rule 2: unknown key 'port'; the keys are direction, action, protocol, ports"),
        ("{rule: []}", "the file: unknown key 'rule'; the keys are rules, groups, default_in, default_out"),
        ('[{"action": "drop"}, {"source": "192.0.2.7", "Source": ""}]', "entry 2: the key 'source' occurs twice"),
        ("[{protocol: icmpv6}]", "protocol: invalid value 'icmpv6'; expected ah, any, esp, gre, icmp, sctp"),
        ("groups: [Web_1]", "groups: invalid value 'Web_1'; expected lowercase letters"),
        ("rules: {protocol: tcp}", "rules: expected a list, not an object"),
        ("[tcp]", "rule 1: expected an object, not text"),
        ("[{source: [[192.0.2.7]]}]", "source: expected text, not a list"),
        ('[{"action": "drop", "comment": "\\ud83d"}]', "half of a Unicode character"),
        ('[{"action": "drop", "comment": "\\u0000"}]', "NUL"),
        ("- source: {{ address }}", "line 1: a key must be a word"),
        ("[{source: 10.0.0.9-10.0.0.1}]", "not a range"),
        ("[{source: '10.0.0.1-::9'}]", "not a range"),
        ("[{source: office}]", "the other values are network, group:NAME and any"),
        ("[{source: 10.0.0.1-10}]", "not a range of addresses such as"),
        pytest.param(json.dumps([{"source": [f"::1-{n}::1" for n in range(4000)]}]), "too many addresses", id="ranges"),
        pytest.param(json.dumps([{"source": "::1-ffff::fffe"}] * 500), "too many addresses", id="rules with ranges"),
        pytest.param("[" * 100_000, "8 levels", id="very deep"),
        ("[{action: drop, action: accept}]", "repeats the key"),
        ("[{action: reject}]", "rule 1: action: invalid value 'reject'; expected accept or drop"),
        ("[{source: []}]", "list of addresses is empty"),
        ("[{protocol: tcp, ports: []}]", "is not a port"),
        ("[{ports: 22}]", "ports need the protocol"),
        ("[{protocol: udp, ports: 90-80}]", "is not a port"),
        ("[{source: 192.0.2.7/24}]", "write 192.0.2.7 or 192.0.2.0/24"),
        ("[{source: 'fe80::1%x;accept'}]", "is not an IP address"),
        ("[{direction: out, source: 192.0.2.7}]", "a rule names only the remote side"),
        ("[&a {}, *a]", "aliases"),
        pytest.param("[" * 9 + "]" * 9, "8 levels", id="deep"),
        pytest.param("- {}\n" * 501, "the limit is 500", id="long"),
    ],
)
def test_wrong_file_is_refused_with_its_reason(text, reason):
    with pytest.raises(Invalid, match=reason):
        normalize(parse_rule_file(text).rules)


@pytest.mark.parametrize("key", ["source", "ports", "action", "direction"])
@pytest.mark.parametrize("value", ["", "null", "~", "' '", "\n#   - 192.0.2.7", "\n    -", ">", "&name", "!192.0.2.7"])
def test_key_without_a_value_never_widens_a_rule(key, value):
    with pytest.raises(Invalid, match=f"rule 1: {key}|line 2: .* tag"):
        parse_rule_file(f"- protocol: tcp\n  {key}: {value}\n")


@pytest.mark.parametrize(
    "text",
    [
        "rules:",
        "default_out:",
        "- ",
        "[{}]",
        "- comment: ssh",
        "- protocol:",
        '[{"direction": "out", "destination": null}]',
    ],
)
def test_other_missing_values_that_would_open_the_firewall_are_refused(text):
    with pytest.raises(Invalid):
        parse_rule_file(text)


@pytest.mark.parametrize("text", ['{"rules": null, "groups": ["web"]}', "rules: ~\ngroups: web"])
def test_null_for_the_rules_means_none(text):
    assert parse_rule_file(text) == FirewallPolicy(groups=("web",))


def test_json_has_escapes_and_null_where_it_changes_nothing():
    rules = [
        {"protocol": "icmp", "ports": None, "destination": None, "comment": None},
        {"protocol": "tcp", "source": "", "comment": "null \U0001f4de\xa0/"},
    ]
    assert parse_rule_file(json.dumps({"rules": rules, "groups": None}).replace("/", "\\/")) == FirewallPolicy(
        rules=(FirewallRule(protocol="icmp"), FirewallRule(protocol="tcp", comment="null \U0001f4de\xa0/"))
    )


@pytest.mark.parametrize("text", ["10.0.0.1-10.0.0.10", "10.0.0.1 - 10.0.0.10", "10.0.0.1\u201310.0.0.10"])
def test_range_stands_for_exactly_its_addresses(text):
    (rule,) = normalize([FirewallRule(source=f"{text}, group:a-b")])
    *networks, group = rule.remote
    addresses = [str(address) for network in networks for address in ipaddress.ip_network(network)]
    assert (addresses, group) == ([f"10.0.0.{n}" for n in range(1, 11)], "group:a-b")


def test_shown_group_is_a_rule_file():
    shown = msgspec.json.encode(SecurityGroup("id", "admins", ["web01"], EXPECTED)).decode()
    assert parse_rule_file(shown) == FirewallPolicy(rules=EXPECTED)


def options(*words):
    command = next(command for command in COMMANDS if command["name"] == "fw set")
    return parse(command, ["web01", *words], "girginosvm", argparse.HelpFormatter).parameters


@pytest.mark.parametrize(
    ("words", "text"),
    [
        *(
            (("--rule", rule), f"[{rule}]")
            for rule in (
                '{"protocol": "tcp", "ports": 22, "comment": null}',
                '{"Protocol": "TCP", "ports": [80, "443"], "action": "allow", "source": ["192.0.2.7", "network"]}',
                "{direction: egress, action: deny}",
            )
        ),
        (("--default-in", "Allow", "--default-out", "deny"), "{default-in: Allow, default-out: deny}"),
        (("--group", "a,b;c"), "group: a,b;c"),
    ],
)
def test_option_means_the_same_as_its_key_in_a_file(words, text):
    assert msgspec.convert(options(*words), FirewallPolicy) == parse_rule_file(text)
    assert FirewallRule.__struct_fields__ == RULE_KEYS


@pytest.mark.parametrize("rule", ['{"source": "192.0.2.7", "source": ""}', '{"source": null}', "{}", "", "[]"])
def test_option_refuses_what_a_file_refuses(rule):
    with pytest.raises(CliError, match="--rule"):
        options("--rule", rule)
