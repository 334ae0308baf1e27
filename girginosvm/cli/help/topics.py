"""The tasks by which the help and the reference group commands. A command belongs to one by its first word."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from girginosvm.cli.commands import CliCommand, Family, families

# Each task with its first words, the most used ones first.
TOPICS: Final[dict[str, tuple[str, ...]]] = {
    "VMs and images": ("vm", "image", "plan"),
    "Nodes and cluster": ("status", "node", "cluster", "update", "dcim"),
    "Networks and firewall": ("net", "fw"),
    "Storage and backups": ("storage", "backup"),
    "High availability": ("ha",),
    "Monitoring": ("doctor", "alert", "event", "operation", "explain"),
    "Users and sign-in": ("user", "access", "token", "auth", "whoami"),
    "Customers": ("customer", "project", "quota", "offer", "portal"),
    "Shell": ("completion",),
}
OTHER_TOPIC: Final = "Other"
# The commands of the first page of the help.
FIRST_STEPS: Final = ("vm list", "vm create", "vm start", "vm stop", "vm console", "status", "doctor")
# The commands that a long list shows first, and with their summaries.
MOST_USED: Final = (
    *("vm list", "vm show", "vm create", "vm start", "vm stop", "vm reboot", "vm console", "vm set"),
    *("vm clone", "vm migrate", "vm import", "vm delete"),
)
_VERB_ORDER: Final = ("list", "status", "show", "create", "set", "delete")


def by_topic(commands: Sequence[CliCommand]) -> dict[str, list[Family]]:
    """Return the listed commands of each task in the order of `in_order`."""
    topic_of = {word: topic for topic, words in TOPICS.items() for word in words}
    grouped: dict[str, list[Family]] = {topic: [] for topic in (*TOPICS, OTHER_TOPIC)}
    for family in in_order(commands):
        grouped[topic_of.get(family.name.split()[0], OTHER_TOPIC)].append(family)
    return {topic: members for topic, members in grouped.items() if members}


def in_order(commands: Sequence[CliCommand]) -> list[Family]:
    """Return the listed commands by first word, and then by subject. Within a subject, the most used come first."""
    first_words = [word for words in TOPICS.values() for word in words]

    def position(family: Family) -> tuple[int, str, int, int, str]:
        words = family.name.split()
        subject = " ".join(words[:-1] or words)
        most_used = _index(MOST_USED, family.name)
        return _index(first_words, words[0]), subject, most_used, _index(_VERB_ORDER, words[-1]), family.name

    return sorted(families(commands).values(), key=position)


def _index(ordered: Sequence[str], item: str) -> int:
    return ordered.index(item) if item in ordered else len(ordered)
