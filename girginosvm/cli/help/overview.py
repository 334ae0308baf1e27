"""Lists commands as help, by task. A pipe gets those of one word from A to Z, where grep(1) finds each one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.cli.commands import DAEMONS, CliCommand, Family, families, subcommands, summary_of
from girginosvm.cli.display.cells import wrap_on_terminal
from girginosvm.cli.display.output import Console
from girginosvm.cli.help import topics
from girginosvm.core.texts.command_names import ONLY_FORMS, shown_name

# In a longer list, only some commands get a line of their own.
_MAX_LISTED: Final = 18
_MAX_MOVED: Final = 4
_SERVICES: Final = "Services"
Rows = Sequence[tuple[str, str]]


def print_start_page(commands: Sequence[CliCommand], console: Console) -> None:
    """Print the help of the whole program, which fits one screen."""
    listed, prog = families(commands), console.prog
    first_words = [
        (topic, ", ".join(dict.fromkeys(family.name.split()[0] for family in members)))
        for topic, members in topics.by_topic(commands).items()
    ]
    sections = {
        "Most used": [(name, summary_of(listed[name])) for name in topics.FIRST_STEPS],
        "All commands by task, with their first words": [*first_words, (_SERVICES, ", ".join(dict(DAEMONS)))],
    }
    _print_sections(sections, console)
    console.stdout.write(f"\nMore: {prog} vm, {prog} vm create --help, {prog} help all\n")


def print_all(commands: Sequence[CliCommand], console: Console) -> None:
    """Print all listed commands by task, each with the options that select its forms."""
    sections: dict[str, Rows] = {
        topic: [(family.name, _summary_with_forms(family)) for family in members]
        for topic, members in topics.by_topic(commands).items()
    }
    _print_sections({**sections, _SERVICES: DAEMONS}, console)


def print_subcommands(commands: Sequence[CliCommand], words: Sequence[str], console: Console) -> None:
    """Print the commands that begin with these words, and the new names of those that were released with them."""
    members = subcommands(commands, words)
    rows = [row for family in topics.in_order(members) for row in _rows(family)]
    released = (each for each in commands if each["name"].split()[: len(words)] == words and each not in members)
    moved = [(shown_name(command["name"]), command["summary"]) for command in released]
    if not console.stdout_is_tty:
        _print_plain([*rows, *moved], console)
        return
    sections = _folded(rows, len(words)) if len(rows) > _MAX_LISTED else {"Commands": rows}
    if len(moved) > _MAX_MOVED:
        names = dict.fromkeys(" ".join(name.split()[:2]) for name, _ in moved)
        moved = [(name, f"{console.prog} {name} --help") for name in names]
    _print_sections({**sections, "See also": moved}, console)
    console.stdout.write(f"\nMore about a command or a group: {console.prog} NAME --help\n")


def _rows(family: Family) -> Rows:
    if family.base or family.name in ONLY_FORMS:
        return [(family.name, summary_of(family))]
    return [(shown_name(form["name"]), form["summary"]) for form in family.forms]


def _folded(rows: Rows, depth: int) -> dict[str, Rows]:
    """Return the sections of a long list: the commands without a group, and the names of the groups."""
    start = " ".join(rows[0][0].split()[:depth])
    single = [row for row in rows if len(row[0].split()) <= depth + 1]
    described = [row for row in single if row[0] in topics.MOST_USED] or single
    others = [name.split()[-1] for name, _ in single if name not in dict(described)]
    verbs: dict[str, list[str]] = {}
    for name in sorted((name for name, _ in rows if name not in dict(single)), key=lambda name: name.split()[depth]):
        verbs.setdefault(name.split()[depth], []).append(" ".join(name.split()[depth + 1 :]))
    groups = [(f"{start} {group}", ", ".join(names)) for group, names in verbs.items()]
    return {
        "Commands": described,
        "Further commands": [(start, ", ".join(others))] if others else [],
        "Groups of commands": [(start, ", ".join(verbs))] if others else groups,
    }


def _summary_with_forms(family: Family) -> str:
    selectors = [flag for form in family.forms for flag in family.selectors(form)]
    return summary_of(family) + (f" ({'also ' * bool(family.base)}{', '.join(selectors)})" if selectors else "")


def _print_sections(sections: Mapping[str, Rows], console: Console) -> None:
    console.stdout.write(f"Usage: {console.prog} COMMAND [OPTIONS]\n")
    for title, rows in sections.items():
        if not rows:
            continue
        console.stdout.write(f"\n{title}:\n")
        width = max(len(name) for name, _ in rows)
        for name, text in rows:
            for n, line in enumerate(wrap_on_terminal(text, width + 4, console.stdout_is_tty)):
                console.stdout.write(f"  {'' if n else name:{width}}  {line}\n")


def _print_plain(rows: Rows, console: Console) -> None:
    width = max(len(name) for name, _ in rows)
    console.stdout.write(f"usage: {console.prog} COMMAND [OPTIONS]\n\n")
    console.stdout.writelines(f"  {name:{width}}  {summary}\n" for name, summary in sorted(rows))
    console.stdout.write(f"\nDetails and examples of a command: {console.prog} COMMAND --help\n")
