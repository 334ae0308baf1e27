"""Replaces the advice to run a command that its reader may not run by the advice to ask an administrator.

The server does that with the hints of its errors, and the command line with its own texts.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from girginosvm.core.texts.command_names import ANY_OPTION, shown

# For the released name of each command: the options that a user may not give, or None if the user may not run it.
ClosedOptions = Mapping[str, Collection[str] | None]

ASK: Final = "ask an administrator"
# A command follows the name of the program, or stands in backquotes.
COMMAND: Final = re.compile(
    r"(?:(?<![\w/.-])girginosvm(?:-center)? |(?<![^\s(])`(?!girginosvm ))([a-z](?:(?! girginosvm )[^,;()`])*)"
)
_CLAUSE_END: Final = re.compile(r"(; |\.(?: |$))")
_OPTION: Final = re.compile(r"(?<![\w-])--(?:no-)?([a-z][a-z0-9-]*)")


def advice_for(text: str, closed: ClosedOptions, command: str = "") -> str:
    """Return a text without the clauses that its reader cannot follow. What leads up to them before a colon stays.

    ``command`` is the one that the text answers: options outside a command are meant for it.
    """
    forms = {name: shown(name) for name in closed}
    closed = {**closed, **{form.name: closed[name] for name, form in forms.items() if form.selector != ANY_OPTION}}
    parts, result = _CLAUSE_END.split(text), []
    for clause, end in zip(parts[::2], [*parts[1::2], ""], strict=True):
        start = _first_closed(clause, closed, command)
        if start is None:
            result.append(clause + end)
        elif lead := clause[:start].rpartition(": ")[0]:
            result.append(f"{lead}: {ASK}{end}")
        elif result and result[-1].endswith(f"{ASK}; "):
            result[-1] = result[-1].removesuffix("; ") + end
        else:
            result.append((ASK.capitalize() if clause[:1].isupper() else ASK) + end)
    return "".join(result)


def _first_closed(clause: str, closed: ClosedOptions, command: str) -> int | None:
    """Return where a clause first names a closed command or option, unless the clause is about an administrator."""
    if "an administrator" in clause:
        return None
    starts = [found.start() for found in COMMAND.finditer(clause) if _is_closed(found[1], closed)]
    outside = COMMAND.sub(lambda found: " " * len(found[0]), clause)
    starts += [found.start() for found in _OPTION.finditer(outside) if found[1] in (closed.get(command) or ())]
    return min(starts, default=None)


def _is_closed(line: str, closed: ClosedOptions) -> bool:
    words = line.split()
    names = [name for name in closed if _is_named(name.split(), words)]
    if not names:  # an alias of a command, or no command at all
        return len(words) > 1 and any(name.startswith(f"{words[0]} ") for name in closed)
    options = closed[max(names, key=len)]
    return options is None or any(option in options for option in _OPTION.findall(line))


def _is_named(name: list[str], words: list[str]) -> bool:
    """A name can end with an option, as `vm disk list --all` does."""
    return all(part in words if part.startswith("--") else words[n : n + 1] == [part] for n, part in enumerate(name))
