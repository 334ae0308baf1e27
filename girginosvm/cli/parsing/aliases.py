"""The names of commands. All of them work, and keep working.

The table of commands has the names under which they were released, and `core.texts.command_names` has the names
under which they are shown. The further aliases in this module are known from other tools, or were shown earlier.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from girginosvm.core.texts.command_names import shown

# Commands that create an object or change it. Called with `create`, they refuse to change one.
CREATE_OR_CHANGE: Final = {"fw group create": "fw group set", "backup policy create": "backup policy set"}
# Names of whole commands.
_COMMANDS: Final[dict[str, tuple[str, ...]]] = {
    "vm list": ("ls",),
    "vm create": ("vm launch",),
    "vm delete": ("vm destroy",),
    "vm stop": ("vm shutdown",),
    "vm reboot": ("vm restart",),
    "vm migrate": ("vm move",),
    "vm unsuspend": ("vm billing unsuspend", "vm billing resume"),
    "arpguard unpin": ("net gateway unpin",),
    "node network": ("node interfaces", "node interface list"),
    "node maintenance on": ("node evacuate",),
    "alert silence": ("alert silence create",),
    "alert silence end": ("alert silence delete",),
    "net pool import": ("net import",),
    "net pool set": ("net set",),
    "net pool add": ("net add", "net create"),
    "net pool rm": ("net rm", "net delete"),
    "ha prepare": ("vm protect",),
    "ha unprepare": ("vm unprotect",),
    "membership token create": ("cluster add-token",),
    "membership remove": ("node remove", "node rm", "node delete"),
}
# First words of commands. Their plurals, such as `vms`, work too.
_GROUPS: Final[dict[str, tuple[str, ...]]] = {"net": ("network",), "membership": ("cluster",)}
# Last words of commands.
_VERBS: Final[dict[str, tuple[str, ...]]] = {
    "list": ("ls",),
    "show": ("info", "get"),
    "get": ("show",),
    "delete": ("rm", "remove"),
    "rm": ("delete", "remove"),
    "remove": ("rm", "delete"),
    "revoke": ("rm", "delete"),
    "add": ("create",),
    "create": ("add",),
}


def other_names(command: str) -> list[str]:
    """Return the names of a command beside the shown one."""
    names = [command, *aliases_of(command), *(name for name, target in CREATE_OR_CHANGE.items() if target == command)]
    return [name for name in dict.fromkeys(names) if name != shown(command).name]


def aliases_of(command: str) -> list[str]:
    """Return the aliases of a name."""
    group, _, rest = command.partition(" ")
    start, _, verb = command.rpartition(" ")
    names = list(_COMMANDS.get(command, ()))
    names += [f"{other} {rest}" for other in _GROUPS.get(group, ()) if rest]
    names += [f"{start} {other}" for other in _VERBS.get(verb, ()) if start]
    return names


def match_alias(commands: Iterable[str], words: Sequence[str]) -> tuple[str, int]:
    """Return the command with the longest alias that the words begin with, and the number of words in that alias."""
    by_alias = all_aliases(commands)
    first_words = {name.split()[0] for name in by_alias}
    words = [*(_singular(word, first_words) for word in words[:1]), *words[1:4]]
    for count in range(len(words), 0, -1):
        if command := by_alias.get(" ".join(words[:count]), ""):
            return command, count
    return "", 0


def all_aliases(commands: Iterable[str]) -> dict[str, str]:
    """Return the command for each name, with the commands themselves: aliases of words can be combined."""
    by_alias: dict[str, str] = {}
    for command in commands:
        listed = shown(command)
        for name in (command if listed.selector else listed.listed, *other_names(command)):
            for alias in (name, *aliases_of(name)):
                by_alias.setdefault(alias, command)
    return by_alias


def main_group(groups: Iterable[str], word: str) -> str:
    """Return the first word of commands that ``word`` is another name of, or the word itself."""
    by_alias = {group: group for group in groups}
    by_alias = {alias: group for group, aliases in _GROUPS.items() for alias in aliases} | by_alias
    word = _singular(word, set(by_alias))
    return by_alias.get(word, word)


def _singular(word: str, known: set[str]) -> str:
    singular = word.removesuffix("s")
    return singular if word not in known and singular in known else word
