"""Finds out whether the firewall of another program, such as ufw or nftables.service, drops a new connection.

A drop in any table is final, so the rules of girginosvm cannot overrule it. The sender is not known, so a rule
that depends on it, or on anything that is not understood here, may or may not apply. Only a certain drop is reported.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any, Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.net.nftables import list_objects
from girginosvm.hypervisor.process import run

Hook = Literal["input", "forward"]
Ports = tuple[tuple[int, int], ...]
# What connection tracking says of the first packet. The node exempts most of its own ports from tracking.
State = Literal["new", "untracked"]

# The installer opens the ports in firewalld.
_SKIPPED_TABLES: Final = ("girginosvm", "firewalld", "libvirt")
_STATES: Final[tuple[State, ...]] = ("new", "untracked")


class Rule(msgspec.Struct):
    """A rule that a new connection from another host may match. Empty ``protocols`` and ``ports`` match all."""

    verdict: str = ""  # accept, drop, return, jump or goto
    target: str = ""
    protocols: tuple[str, ...] = ()
    ports: Ports = ()
    states: tuple[State, ...] = _STATES
    is_uncertain: bool = False

    def matches(self, protocol: str, port: int, state: State) -> bool:
        """Return whether protocol, port and state fit."""
        has_port = not self.ports or any(first <= port <= last for first, last in self.ports)
        return has_port and state in self.states and (not self.protocols or protocol in self.protocols)


class Table(msgspec.Struct):
    """The rules of each chain, and hook and policy of each base chain."""

    name: str
    chains: dict[str, list[Rule]] = {}
    bases: dict[str, tuple[str, str]] = {}

    def drops(self, hook: Hook, protocol: str, port: int, state: State = "new") -> bool:
        """Return whether this table drops a new connection to this port from every other host."""
        for chain, (its_hook, policy) in self.bases.items():
            outcomes = self._outcomes(chain, protocol, port, state) if its_hook == hook else {"accept"}
            if "accept" not in outcomes and (policy == "drop" or "return" not in outcomes):
                return True
        return False

    def _outcomes(self, chain: str, protocol: str, port: int, state: State) -> set[str]:
        """Return which of accept, drop and return can happen in a chain. The kernel allows no loop of jumps."""
        outcomes: set[str] = set()
        for rule in (rule for rule in self.chains[chain] if rule.matches(protocol, port, state)):
            found = self._outcomes(rule.target, protocol, port, state) if rule.target else {rule.verdict}
            comes_back = rule.verdict == "jump" and "return" in found
            outcomes |= found - {"return"} if comes_back else found
            if not (comes_back or rule.is_uncertain):
                return outcomes
        return outcomes | {"return"}


async def read_tables(*, is_ipv6: bool) -> list[Table]:
    """Return the tables of other programs that filter this version of IP. Raises HostError if nft fails."""
    family = "ip6" if is_ipv6 else "ip"
    of_iptables = await _read_iptables("ip6tables-save" if is_ipv6 else "iptables-save")
    tables = [of_iptables] if of_iptables else []
    for listed in (item["table"] for item in await list_objects("tables") if "table" in item):
        is_read = of_iptables and (listed["family"], listed["name"]) == (family, "filter")
        if listed["family"] in ("inet", family) and not is_read and not listed["name"].startswith(_SKIPPED_TABLES):
            objects = await list_objects("table", listed["family"], listed["name"])
            tables.append(parse_nftables(f"table {listed['family']} {listed['name']}", objects))
    return tables


async def _read_iptables(program: str) -> Table | None:
    """nft cannot show the matches of iptables, which ufw uses."""
    try:
        result = await run(program, "-t", "filter")
    except HostError:  # it is not installed
        return None
    table = parse_iptables(result.out)
    return table if table.bases else None


def parse_iptables(saved: str) -> Table:
    """Return the table `filter` from the output of iptables-save(8)."""
    table = Table("ufw" if "\n:ufw" in saved else "iptables")
    for line in saved.splitlines():
        if line.startswith(":"):
            chain, policy = line[1:].split()[:2]
            table.chains[chain] = []
            if policy != "-":
                table.bases[chain] = (chain.lower(), policy.lower())
        elif line.startswith("-A "):
            _, chain, *words = shlex.split(line)
            if rule := _iptables_rule(words, table):
                table.chains[chain].append(rule)
    return table


def _iptables_rule(words: list[str], table: Table) -> Rule | None:
    """Return None for a rule that decides nothing about a new connection from another host."""
    rule = Rule()
    for before, option, value in zip(["", *words], words, [*words[1:], ""], strict=False):
        if not option.startswith("-") or option in ("-m", "--comment", "--reject-with"):
            continue
        if before == "!":
            rule.is_uncertain = True
        elif option == "-p":
            rule.protocols = (value,)
        elif option in ("--dport", "--dports"):
            parts = [part.split(":") for part in value.split(",")]
            rule.ports = tuple((int(part[0]), int(part[-1])) for part in parts)
        elif option in ("--ctstate", "--state"):
            rule.states = tuple(state for state in rule.states if state.upper() in value.split(","))
        elif (option, value) == ("-i", "lo") or option == "--sport":
            return None
        elif option in ("-j", "-g") and value in table.chains:
            rule.verdict, rule.target = "jump" if option == "-j" else "goto", value
        elif option == "-j":
            rule.verdict = {"ACCEPT": "accept", "DROP": "drop", "REJECT": "drop", "RETURN": "return"}.get(value, "")
        else:
            rule.is_uncertain = True
    return rule if rule.verdict else None


def parse_nftables(name: str, objects: list[dict[str, Any]]) -> Table:
    """Return a table from its listing (libnftables-json(5))."""
    table = Table(name)
    sets = {f"@{item['set']['name']}": item["set"].get("elem", []) for item in objects if "set" in item}
    for item in objects:
        if chain := item.get("chain"):
            table.chains[chain["name"]] = []
            if "hook" in chain:
                table.bases[chain["name"]] = (chain["hook"], chain.get("policy", "accept"))
    for listed in (item["rule"] for item in objects if "rule" in item):
        table.chains[listed["chain"]] += _nftables_rules(listed["expr"], sets)
    return table


def _nftables_rules(statements: list[dict[str, Any]], sets: dict[str, list[Any]]) -> list[Rule]:
    """A rule of an unknown form may accept anything."""
    try:
        return [rule for each in _without_maps(statements) if (rule := _nftables_rule(each, sets))]
    except ValueError, TypeError, LookupError, AttributeError:
        return [Rule("accept", is_uncertain=True)]


def _without_maps(statements: list[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Yield a rule for each entry of a verdict map. A named map may accept anything."""
    vmap = statements[-1].get("vmap") if statements else None
    if vmap is None:
        yield statements
    elif isinstance(vmap["data"], str):
        yield [*statements[:-1], {"accept": None}]
    else:
        for key, verdict in vmap["data"]["set"]:
            yield [*statements[:-1], {"match": {"op": "==", "left": vmap["key"], "right": key}}, verdict]


def _nftables_rule(statements: list[dict[str, Any]], sets: dict[str, list[Any]]) -> Rule | None:
    """Return None for a rule that decides nothing about a new connection from another host."""
    rule = Rule()
    for statement in statements:
        ((kind, body),) = statement.items()
        if kind in ("accept", "drop", "reject", "return"):
            rule.verdict = "drop" if kind == "reject" else kind
        elif kind in ("jump", "goto"):
            rule.verdict, rule.target = kind, body["target"]
        elif kind == "match" and body["op"] in ("==", "in"):
            if not _add_match(rule, body["left"], _values(body["right"], sets)):
                return None
        elif kind not in ("counter", "log"):
            rule.is_uncertain = True
    return rule if rule.verdict else None


def _values(right: Any, sets: dict[str, list[Any]]) -> list[Any]:
    if isinstance(right, str):
        return sets.get(right, [right])
    if isinstance(right, dict) and "set" in right:
        return list(right["set"])
    return right if isinstance(right, list) else [right]


def _add_match(rule: Rule, left: dict[str, Any], values: list[Any]) -> bool:
    """Narrow a rule by one comparison. Returns False if no new connection from another host matches it."""
    match left:
        case {"ct": {"key": "state"}}:
            rule.states = tuple(state for state in rule.states if state in values)
        case {"meta": {"key": "iif" | "iifname"}} if values == ["lo"]:
            return False
        case {"meta": {"key": "l4proto"}} | {"payload": {"field": "protocol" | "nexthdr"}}:
            rule.protocols = tuple(map(str, values))
        case {"payload": {"protocol": protocol, "field": "dport"}}:
            rule.protocols = rule.protocols if protocol == "th" else (protocol,)
            rule.ports = tuple(map(_port_range, values))
            return bool(rule.ports)
        case {"payload": {"protocol": "icmp" | "icmpv6" | "igmp"}} | {"payload": {"field": "sport"}}:
            return False
        case _:
            rule.is_uncertain = True
    return True


def _port_range(value: Any) -> tuple[int, int]:
    match value:
        case {"elem": {"val": inner}}:
            return _port_range(inner)
        case {"range": [first, last]}:
            return int(first), int(last)
        case _:
            return int(value), int(value)
