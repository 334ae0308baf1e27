"""The tasks by which the help and the reference group commands. A command belongs to one by its first word."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from girginosvm.cli.commands import CliCommand
from girginosvm.cli.parsing.aliases import uniform_name

# Each task with its first words, the most used ones first.
TOPICS: Final[dict[str, tuple[str, ...]]] = {
    "VMs and images": ("vm", "image", "ssh-key", "plan", "schedule", "placement", "device", "export", "cpu-model"),
    "Monitoring": ("event", "operation", "alert", "retention"),
    "Nodes and cluster": ("node", "balance", "membership", "update", "cluster", "center", "witness", "installation"),
    "Networks and firewall": ("net", "fw", "vpc", "ipam", "rdns", "arpguard"),
    "Storage and backups": ("storage", "backup", "restore"),
    "High availability": ("ha", "drbd"),
    "Users and sign-in": ("user", "access", "token", "auth", "whoami"),
    "Customers": ("customer", "project", "quota", "usage", "offer", "portal"),
    "Troubleshooting": ("incident", "doctor", "checklist", "safeguard", "quorum", "health", "explain", "run-script"),
    "Racks and modules": ("dcim", "module"),
    "Shell": ("completion",),
}
OTHER_TOPIC: Final = "Other"
MOST_USED: Final = (
    *("vm list", "vm show", "vm create", "vm start", "vm stop", "vm reboot", "vm console", "vm set"),
    *("vm snapshot create", "vm migrate", "vm delete", "image list", "node list", "event list", "doctor"),
)
_VERB_ORDER: Final = ("list", "status", "show", "create", "set", "delete")


def by_topic(commands: Iterable[CliCommand]) -> dict[str, list[CliCommand]]:
    """Return the commands of each task in the order of `in_order`."""
    topic_of = {word: topic for topic, words in TOPICS.items() for word in words}
    grouped: dict[str, list[CliCommand]] = {topic: [] for topic in (*TOPICS, OTHER_TOPIC)}
    for command in in_order(commands):
        grouped[topic_of.get(command["name"].split()[0], OTHER_TOPIC)].append(command)
    return {topic: members for topic, members in grouped.items() if members}


def in_order(commands: Iterable[CliCommand]) -> list[CliCommand]:
    """Sort commands by their first word, and then by subject. Within a subject, the most used ones come first."""
    first_words = [word for words in TOPICS.values() for word in words]

    def position(command: CliCommand) -> tuple[int, str, int, int, str]:
        name = uniform_name(command["name"])
        words = name.split()
        return (
            _index(first_words, words[0]),
            subject_of(command),
            _index(MOST_USED, name) if len(words) < 3 else 0,
            _index(_VERB_ORDER, words[-1]),
            name,
        )

    return sorted(commands, key=position)


def subject_of(command: CliCommand) -> str:
    """Return the words before the verb, such as `vm snapshot`. A command of one word is its own subject."""
    words = [word for word in uniform_name(command["name"]).split() if not word.startswith("--")]
    return " ".join(words[:-1] or words)


def _index(ordered: Iterable[str], item: str) -> int:
    names = list(ordered)
    return names.index(item) if item in names else len(names)
