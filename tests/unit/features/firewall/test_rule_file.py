"""Rule files as people write them give the same rules, or an error that names the place."""

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.firewall.rule_file import parse_rule_file
from girginosvm.features.firewall.rules import FirewallRule, normalize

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
        ("[{}, {sorce: 192.0.2.7}]", "rule 2: unknown field sorce"),
        ("[{action: drop, action: accept}]", "repeats the key"),
        ("[{action: reject}]", "rule 1: action: invalid value 'reject'"),
        ("[{source: []}]", "list of addresses is empty"),
        ("[{protocol: tcp, ports: []}]", "is not a port"),
        ("[{ports: 22}]", "ports need the protocol"),
        ("[{protocol: udp, ports: 90-80}]", "is not a port"),
        ("[{source: 192.0.2.7/24}]", "write 192.0.2.7 or 192.0.2.0/24"),
        ("[{source: 'fe80::1%x;accept'}]", "is not an IP address"),
        ("[{direction: out, source: 192.0.2.7}]", "one side is the VM itself"),
        ("[&a {}, *a]", "aliases"),
        pytest.param("[" * 9 + "]" * 9, "8 levels", id="deep"),
        pytest.param("- {}\n" * 501, "the limit is 500", id="long"),
    ],
)
def test_wrong_file_is_refused_with_its_reason(text, reason):
    with pytest.raises(Invalid, match=reason):
        normalize(parse_rule_file(text).rules)
