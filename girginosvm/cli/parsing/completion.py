"""Shell completion: a script for each shell, which calls ``girginosvm __complete`` with the words typed so far."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import Final

from girginosvm.cli.client import Client
from girginosvm.cli.command_table import COMMANDS, LIST_PATHS
from girginosvm.cli.commands import (
    DAEMONS,
    LOCAL_COMMANDS,
    CliCommand,
    CommandField,
    can_confirm,
    families,
    match_family,
    subcommands,
    summary_of,
)
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.output import FORMATS
from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing import aliases, backup_names, host_names, selector_options
from girginosvm.cli.parsing.command_parser import (
    FORMAT_FLAGS,
    HIDDEN_FIELDS,
    accepts_filter,
    accepts_several,
    global_flags,
    secret_file_flags,
    split_global_options,
    writes_file,
)
from girginosvm.cli.parsing.option_names import other_flags
from girginosvm.core.texts.command_names import shown

_COMMANDS: Final = (*COMMANDS, *LOCAL_COMMANDS)
_LISTED: Final = families(_COMMANDS)
_TIMEOUT_S: Final = 1.0
_SCRIPTS: Final = {
    "bash": """_girginosvm() {
  local IFS=$'\\n'
  COMPREPLY=($(compgen -W "$("${COMP_WORDS[0]}" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null | cut -f1)" \\
    -- "${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _girginosvm girginosvm girginosvm-center
""",
    "zsh": """#compdef girginosvm girginosvm-center
_girginosvm() {
  local -a found
  local line
  while IFS=$'\\t' read -r word text; do
    found+=("${word//:/\\\\:}:${text}")
  done < <("${words[1]}" __complete "${(@)words[2,CURRENT]}" 2>/dev/null)
  _describe girginosvm found || _files
}
compdef _girginosvm girginosvm girginosvm-center
""",
    "fish": """function __girginosvm_complete
  set -l words (commandline -opc) (commandline -ct)
  set -l found ($words[1] __complete $words[2..-1] 2>/dev/null)
  if count $found >/dev/null
    printf '%s\\n' $found
  else
    __fish_complete_path $words[-1]
  end
end
complete -c girginosvm -f -a '(__girginosvm_complete)'
complete -c girginosvm-center -f -a '(__girginosvm_complete)'
""",
}


def script(shell: str) -> str:
    """Return the script that the shell has to source."""
    return _SCRIPTS[shell]


def candidates(words: Sequence[str], names: Callable[[str], list[str]]) -> list[tuple[str, str]]:
    """Return the completions of the last word with their descriptions.

    ``names`` returns the names of a resource's objects, from the server.
    """
    *previous, current = words or [""]
    plain = split_global_options(previous)[1]
    family, name_length = match_family(_COMMANDS, plain)
    is_group = len(plain) > name_length and any(name.startswith(f"{' '.join(plain)} ") for name in _LISTED)
    if family is None or is_group:
        return [(word, text) for word, text in _next_words(plain, current) if word.startswith(current)]
    chosen = family.chosen_forms(plain[name_length:])
    command = chosen[-1] if chosen else family.base or family.forms[0]
    if current.startswith("-"):
        completions = [flag for each in chosen or filter(None, [family.base]) for flag in _flags(each)]
        completions += [(flag, form["summary"]) for form in family.forms for flag in family.selectors(form)]
        completions = list(dict(completions).items())
    else:
        completions = _values(command, previous, plain[name_length:], names)
        if len(plain) == name_length and len(families(subcommands(_COMMANDS, plain))) > 1:  # such as `doctor logs`
            completions += _next_words(plain, current)
    return [(word, text) for word, text in completions if word.startswith(current)]


def _next_words(plain: list[str], current: str) -> list[tuple[str, str]]:
    """Return the words that continue the name of a command. Aliases are offered only if no name begins so."""
    completions: dict[str, str] = {} if plain else dict(DAEMONS)
    start = [*(aliases.main_group([name.split()[0] for name in _LISTED], word) for word in plain[:1]), *plain[1:]]
    for name, family in _LISTED.items():
        if name.split()[: len(plain)] == start:
            _add_next_word(completions, name.split(), len(plain), summary_of(family))
    for alias, target in aliases.CREATE_OR_CHANGE.items():
        if alias.split()[:-1] == plain:
            completions["create"] = f"like {target}, for a new one"
    if not any(word.startswith(current) for word in completions):
        by_name = {str(command["name"]): str(command["summary"]) for command in _COMMANDS}
        for alias, name in aliases.all_aliases(by_name).items():
            if alias.split()[: len(plain)] == plain:
                _add_next_word(completions, alias.split(), len(plain), by_name[name])
    return sorted(completions.items())


def _add_next_word(completions: dict[str, str], name: list[str], position: int, summary: str) -> None:
    if len(name) > position:
        word = name[position]
        completions.setdefault(word, summary if len(name) == position + 1 else f"{word} ...")


def _flags(command: CliCommand) -> list[tuple[str, str]]:
    flags = [
        (f"--{field['flag']}", str(field["help"]))
        for field in command["fields"]
        if field["name"] not in (*command["positionals"], *HIDDEN_FIELDS)
    ]
    flags += [(flag, "file with it") for field in command["fields"] for flag in secret_file_flags(field)]
    if command["kind"] == "stream" and command["method"] != "GET":
        flags.append(("--file", "file to send"))
    if accepts_filter(command) and (conditions := selector_options.flags_of(command)):
        flags += [(f"--{flag}", "select VMs instead of naming them") for flag in (*conditions, "match")]
    if writes_file(command):
        flags.append(("--output", "file to write"))
    if command["name"] == "vm console":
        flags.append(("--escape", "key that ends the console"))
    if command["name"] == "event list":
        flags.append(("--follow", "print new events as they come"))
        flags.append(("--since", "only events from this time on"))
    if command["kind"] == "command":
        flags += [
            ("--no-wait", "return immediately"),
            ("--timeout", "stop waiting after this time"),
        ]
    if command.get("idempotent"):
        flags += [("--idempotency-key", "idempotency key"), ("--why", "reason, shown in the event log")]
    if can_confirm(command):
        flags += [("--yes", "do not ask for confirmation"), ("--dry-run", "show the effect, change nothing")]
    return flags + [(flag, "") for flag in global_flags()] + [("--help", "")]


def _values(
    command: CliCommand, previous: list[str], arguments: list[str], names: Callable[[str], list[str]]
) -> list[tuple[str, str]]:
    """Return the values of the option before the current word, or else of the next positional argument."""
    flags = {f"--{flag}": field for field in command["fields"] for flag in (field["flag"], *other_flags(field))}
    if (form := shown(command["name"])).option:
        flags[form.selector] = flags[f"--{form.option}"]
    by_name = {field["name"]: field for field in command["fields"]}
    field = flags.get(previous[-1]) if previous else None
    if previous[-3::2] == ["--network", "="]:  # bash makes three words of OLD=NEW
        return [(name, "") for name in names("network")]
    if previous[-1:] == ["--output"] and writes_file(command):
        return []
    if previous and previous[-1] in FORMAT_FLAGS:
        return [(form, "") for form in FORMATS]
    if field is None or field["type"] == "bool":
        position = len(_positionals(arguments, flags))
        if accepts_several(command):
            position = 0
        if position >= len(command["positionals"]):
            return []
        field = by_name[command["positionals"][position]]
    if field["name"] in host_names.FIELDS and not field.get("ref"):
        return [(name, "") for name in names(field["name"])]
    if (command["name"], field["flag"]) == ("vm backup restore", "map-network"):
        backup = next(iter(_positionals(arguments, flags)), "")
        return [(f"{old}={new}", "") for old in names(f"networks of {backup}") for new in names("network")]
    if field.get("ref") == "vm-backup":
        of_vms = names("VMs with backups") if command["name"] in backup_names.COMMANDS else []
        return [(name, "its newest backup") for name in of_vms] or [(name, "") for name in names("vm-backup")]
    if field.get("choices"):
        return [(str(choice), "") for choice in field["choices"]]
    return [(name, "") for name in names(str(field["ref"]))] if field.get("ref") else []


def _positionals(arguments: list[str], flags: dict[str, CommandField]) -> list[str]:
    found, skip = [], False
    for word in arguments:
        if skip:
            skip = False
        elif word.startswith("-"):
            skip = (
                (word in flags and flags[word]["type"] != "bool")
                or global_flags().get(word, False)
                or word in FORMAT_FLAGS
            )
        else:
            found.append(word)
    return found


def names_from_server(client: Client) -> Callable[[str], list[str]]:
    """Return a function that lists the names of a resource's objects.

    It returns nothing if the agent does not answer at once: the shell must not hang.
    """

    def names(resource: str) -> list[str]:
        if resource == "problem":
            from girginosvm.core.texts import problem_pages  # other commands do not need it

            return problem_pages.list_codes()
        try:
            all_names = _listed_names(client, resource) if resource in LIST_PATHS else host_names.ask(client, resource)
        except CliError:
            return []
        # Names with control or shell characters are left out: the shell would insert them into its command line.
        return sorted(
            name
            for name in all_names
            if name and escape_control_characters(name) == name and not set(name) & set(" $`\\\"';|&<>()")
        )

    return names


def _listed_names(client: Client, resource: str) -> list[str]:
    value = client.get(LIST_PATHS[resource], {"limit": 200}).value
    items = value.get("items", []) if isinstance(value, dict) else []
    return [str(item.get("name") or item.get("id", "")) for item in items]


def main(words: list[str], socket_path: str, environment: dict[str, str] | None = None) -> int:
    """Print the completions: one per line, with its description after a tab."""
    environment = dict(os.environ) if environment is None else environment
    client = Client(
        socket_path,
        url=environment.get("GIRGINOSVM_API", ""),
        token=environment.get("GIRGINOSVM_API_TOKEN", ""),
        ca=environment.get("GIRGINOSVM_API_CA", ""),
        timeout_s=_TIMEOUT_S,
    )
    for word, text in candidates(words, names_from_server(client)):
        print(f"{word}\t{text}")
    return 0
