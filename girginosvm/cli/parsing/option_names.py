"""The other names of options. All of them work, and keep working.

``tests/architecture/option_names.txt`` lists the one name that each option has in the help.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from girginosvm.cli.commands import CliCommand, CommandField

# Names that other tools have for an option, without dashes.
OPTIONS: Final[dict[str, tuple[str, ...]]] = {"vcpu": ("cpus", "cpu", "cores"), "memory": ("ram", "mem")}


def other_flags(field: CommandField) -> tuple[str, ...]:
    """Return the aliases of an option without dashes: its released name, and the names that other tools have."""
    former = (field["former_flag"],) if "former_flag" in field else ()
    return (*former, *OPTIONS.get(field["flag"], ()))


def shadowed_option(command: CliCommand) -> CommandField | None:
    """Return the option whose name also gives the command's first positional argument, as in `node recover`."""
    first = command["positionals"][:1]
    return next((field for field in command["fields"] if [field["flag"]] == first != [field["name"]]), None)
