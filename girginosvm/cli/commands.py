"""The commands of the command line: the generated table, the local ones, and how a command line selects one."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Any, Final, Literal, NamedTuple, Required, TypedDict
from urllib.parse import quote

from girginosvm.cli.command_table import LIST_PATHS
from girginosvm.cli.errors import CliError
from girginosvm.cli.parsing import aliases
from girginosvm.core.texts.command_names import ANY_OPTION, ONLY_FORMS, SHOWN, shown, shown_name


class CommandField(TypedDict, total=False):
    """A field of a command. It becomes a positional argument or an option."""

    name: Required[str]  # in the request
    flag: Required[str]  # of the option, without dashes
    former_flag: str  # its released name, if it was renamed
    help: Required[str]
    type: Required[str]  # str, int, bool, list or json
    item: str  # type of the items of a list
    choices: list[Any]
    required: bool
    optional: bool  # null is allowed
    default: str | int | bool
    unit: str  # MiB or GiB
    duration: str  # the text is a duration, usually of seconds, hours or days
    ref: str  # resource whose names are allowed
    file: str  # the option with this flag takes a file instead of the value
    secret: str  # "hash" for a password
    sensitive: bool  # a token, or a password that the agent hashes itself
    separated: bool  # several values may be given as one text


class CliCommand(TypedDict, total=False):
    """A command of the command line. Local commands have neither method nor path."""

    name: Required[str]
    kind: Required[Literal["query", "command", "stream", "local"]]
    method: str
    path: str
    summary: Required[str]
    doc: Required[str]
    positionals: Required[list[str]]  # names of the fields that are given without an option, in order
    examples: Required[list[str]]
    fields: Required[list[CommandField]]
    paged: bool  # a list, which is fetched page by page
    chunked: bool  # a query that continues with `after` until it is complete
    idempotent: bool  # accepts an idempotency key
    destructive: bool  # asks for confirmation
    preview_path: str  # shows what a destructive command affects


_SIGNING_KEY: Final[CommandField] = {
    "name": "signing_key",
    "flag": "signing-key",
    "help": "File with the private key. If it is missing, it is created, with its public key beside it.",
    "type": "str",
    "required": True,
}
# Commands that belong to no feature and need no server.
LOCAL_COMMANDS: Final[tuple[CliCommand, ...]] = (
    {
        "name": "doctor settings",
        "kind": "local",
        "summary": "Show the settings of this node and their sources",
        "doc": "",
        "positionals": [],
        "examples": ["girginosvm doctor --settings"],
        "fields": [],
    },
    {
        "name": "doctor bundle",
        "kind": "local",
        "summary": "Collect logs and diagnostics of this node in one file, without secrets",
        "doc": "The file contains logs, settings, the state of the node, row counts of the database, the last events, "
        "versions, packet filter rules and the VMs that libvirt lists. The command also works while the service is "
        "stopped. Only the owner can read the file, and an existing file is never overwritten.",
        "positionals": ["file"],
        "examples": ["girginosvm doctor bundle", "girginosvm doctor bundle /root/n1.tar.gz"],
        "fields": [
            {
                "name": "file",
                "flag": "file",
                "help": "File to write. Default: a file in the current directory, named after the host and the time.",
                "type": "str",
                "default": "",
            }
        ],
    },
    {
        "name": "doctor logs",
        "kind": "local",
        "summary": "Find known causes of faults in the logs of this host",
        "doc": "It reads the journal, the logs of QEMU and auditd, and the events of the cluster, even while the "
        "services are stopped. Exit code: 0 no cause was found, 1 errors or a log that cannot be read, 2 "
        "critical "
        "causes.",
        "positionals": [],
        "examples": ['girginosvm doctor logs --since "1h ago"', "girginosvm doctor logs --since yesterday -f json"],
        "fields": [
            {
                "name": "since",
                "flag": "since",
                "help": "Where to begin, such as 90m, 2 days ago, yesterday or 2026-05-18 14:30.",
                "type": "str",
                "default": "1h ago",
            }
        ],
    },
    {
        "name": "run-script",
        "kind": "local",
        "summary": "Run a repair script of this release on this node",
        "doc": "Only root on the node can run a script, and each run is an event. The exit code is that of the script.",
        "positionals": ["name"],
        "examples": [
            "girginosvm doctor run-script --list",
            "girginosvm doctor run-script ovmf-refresh --dry-run",
            "girginosvm doctor run-script ovmf-refresh --vm win01",
        ],
        "fields": [
            {"name": "name", "flag": "name", "help": "The script.", "type": "str", "default": ""},
            {"name": "list", "flag": "list", "help": "List the scripts.", "type": "bool", "default": False},
            {"name": "show", "flag": "show", "help": "Print the script.", "type": "bool", "default": False},
            {
                "name": "dry_run",
                "flag": "dry-run",
                "help": "Show the effect, change nothing.",
                "type": "bool",
                "default": False,
            },
            {
                "name": "vms",
                "flag": "vm",
                "help": "For ovmf-refresh: only this VM, even if it has a TPM.",
                "type": "list",
                "item": "str",
                "ref": "vm",
            },
        ],
    },
    {
        "name": "image catalogue",
        "kind": "local",
        "summary": "Write and sign the catalogue of your own image mirror",
        "doc": "It lists the *.qcow2 files of the directory. Run it again after each change.",
        "positionals": ["directory"],
        "examples": ["girginosvm image catalogue /srv/images --signing-key /root/mirror.key"],
        "fields": [
            {"name": "directory", "flag": "directory", "help": "The mirror.", "type": "str", "required": True},
            _SIGNING_KEY,
        ],
    },
    {
        "name": "module sign",
        "kind": "local",
        "summary": "Write and sign a licence, as its vendor",
        "doc": "`girginosvm status` shows the ID of a cluster.",
        "positionals": ["module"],
        "examples": ["girginosvm cluster module sign ha-vm --signing-key vendor.key --cluster ID --expires 2030-12-31"],
        "fields": [
            {
                "name": "module",
                "flag": "module",
                "help": "The module.",
                "type": "str",
                "required": True,
                "choices": ["ha-vm", "live-migrate", "ipam", "dcim", "vpc", "converter"],
            },
            _SIGNING_KEY,
            {"name": "cluster", "flag": "cluster", "help": "ID of the cluster.", "type": "str", "required": True},
            {"name": "expires", "flag": "expires", "help": "The last day, in UTC.", "type": "str", "required": True},
            {"name": "starts", "flag": "starts", "help": "The first day; empty: today.", "type": "str", "default": ""},
            {"name": "nodes", "flag": "nodes", "help": "Number of nodes; 0: any.", "type": "int", "default": 0},
            {
                "name": "licensee",
                "flag": "licensee",
                "help": "Who has bought the licence.",
                "type": "str",
                "default": "",
            },
            {"name": "file", "flag": "file", "help": "File to write; empty: MODULE.lic.", "type": "str", "default": ""},
        ],
    },
    {
        "name": "explain",
        "kind": "local",
        "summary": "Explain an error code and what to do",
        "doc": "Without a code, it lists all codes. Each node also serves these pages at /problems.",
        "positionals": ["code"],
        "examples": ["girginosvm explain pool-full"],
        "fields": [
            {
                "name": "code",
                "flag": "code",
                "help": "The code in parentheses after an error message.",
                "type": "str",
                "ref": "problem",
                "default": "",
            }
        ],
    },
    {
        "name": "completion",
        "kind": "local",
        "summary": "Print the completion script of a shell",
        "doc": "",
        "positionals": ["shell"],
        "examples": ["source <(girginosvm completion bash)"],
        "fields": [
            {
                "name": "shell",
                "flag": "shell",
                "help": "The shell.",
                "type": "str",
                "required": True,
                "choices": ["bash", "zsh", "fish"],
            }
        ],
    },
)
# Commands that begin a run on the hosts. They show its plan, ask on a terminal, and follow it.
HOST_RUNS: Final = ("node upgrade", "node reboot", "node poweroff", "node interface set", "node interface delete")
_MAX_NAME_WORDS: Final = 4
# Commands with options of their own, which the package ``daemon`` carries out.
DAEMONS: Final = (
    ("agent", "Run the girginosvm service of this node"),
    ("raft", "Run the Raft service of this node"),
    ("guard", "Run the lease service of this node"),
    ("worker", "Run one backup or restore for the agent"),
    ("selftest", "Check this installation; --host and --cluster try real VMs"),
)


def takes_empty_disks(command: CliCommand) -> bool:
    """Return whether a command can write to whole disks. It then asks and has a dry run, though it destroys nothing."""
    return command["name"] in ("storage pool add", "storage pool extend")


def can_confirm(command: CliCommand) -> bool:
    """Return whether a command has --yes and --dry-run.

    A changed backup policy can delete backups in its next run, and the deletion of a pool can erase keys.
    """
    may_destroy = command["name"] in ("backup policy set", "storage pool rm")
    return bool(command.get("destructive")) or takes_empty_disks(command) or may_destroy


class Invocation:
    """A parsed command line: the command, the values of its fields, and the options that every command has."""

    def __init__(
        self, command: CliCommand, values: dict[str, Any], options: argparse.Namespace, names: Sequence[str] = ()
    ) -> None:
        self.command = command
        self.values = values
        self.options = options
        self._names = names
        self.first_answer: Any = None  # what the server answered to a change, before its operation ended

    def for_each_name(self) -> list[Invocation]:
        """Return an invocation for each name: `vm start a b` is `vm start a` and `vm start b`.

        Each one gets an idempotency key of its own, which is made from `--key`.
        """
        if len(self._names) < 2:
            return [self]
        field, invocations = self.command["positionals"][0], []
        for name in self._names:
            options = argparse.Namespace(**vars(self.options))
            if key := getattr(options, "_key", None):
                options._key = f"{key}/{quote(name, safe='')}"
            invocations.append(Invocation(self.command, {**self.values, field: name}, options))
        return invocations

    @property
    def path(self) -> str:
        """The URL path of the request."""
        return self.fill_path(str(self.command["path"]))

    def fill_path(self, template: str) -> str:
        """Replace the fields of the command in a URL path."""
        for name, value in self.values.items():
            if f"{{{name}}}" in template:
                template = template.replace(f"{{{name}}}", quote(str(value), safe=""))
        return template

    @property
    def parameters(self) -> dict[str, Any]:
        """The values that are not in the path: the body of a command, or the query string of a query."""
        return {name: value for name, value in self.values.items() if name not in self._path_fields}

    @property
    def positional_values(self) -> dict[str, Any]:
        """The values that were given without an option name."""
        return {name: self.values[name] for name in self.command["positionals"] if name in self.values}

    @property
    def is_table(self) -> bool:
        """Whether the output is for reading, not for a program."""
        return self.options._format in (None, "table")

    @property
    def _path_fields(self) -> list[str]:
        return [name for name in self.command["positionals"] if f"{{{name}}}" in self.command["path"]]


def with_cluster_selftest(words: list[str]) -> list[str]:
    """Return the words with `cluster selftest run` in place of `selftest --cluster`."""
    if words[:1] != ["selftest"] or "--cluster" not in words:
        return words
    return ["cluster", "selftest", "run", *(word for word in words[1:] if word != "--cluster")]


class Family(NamedTuple):
    """A listed command: the command that runs without a selector, if there is one, and the forms."""

    name: str
    base: CliCommand | None
    forms: list[CliCommand]

    def chosen_forms(self, words: Sequence[str]) -> list[CliCommand]:
        """Return the forms that the options among these arguments select."""
        flags = {word.partition("=")[0] for word in words[: words.index("--") if "--" in words else None]}
        return [form for form in self.forms if not flags.isdisjoint(self.selectors(form))]

    def selectors(self, form: CliCommand) -> list[str]:
        """Return the options that select a form."""
        if (selector := shown(form["name"]).selector) != ANY_OPTION:
            return [selector]
        of_base = {field["flag"] for field in self.base["fields"]} if self.base else set()
        fields = [field for field in form["fields"] if field["flag"] not in of_base]
        negated = [f"--no-{field['flag']}" for field in fields if field["type"] == "bool"]
        return [*(f"--{field['flag']}" for field in fields), *negated]


def families(commands: Sequence[CliCommand]) -> dict[str, Family]:
    """Return the listed commands by their names."""
    bases: dict[str, CliCommand] = {}
    forms: dict[str, list[CliCommand]] = {}
    for command in commands:
        listed, selector, _ = shown(command["name"])
        members = forms.setdefault(listed, [])
        if selector:
            members.append(command)
        else:
            bases[listed] = command
    return {name: Family(name, bases.get(name), members) for name, members in forms.items()}


def _near(commands: Sequence[CliCommand], word: str) -> list[CliCommand]:
    """Return at least the commands whose shown names begin with a word. Looking at all would delay each start."""
    moved = (released.removesuffix("*") for released, name in SHOWN.items() if name.startswith(word))
    starts = (word, *moved)
    return [command for command in commands if command["name"].startswith(starts)]


def match_family(commands: Sequence[CliCommand], words: Sequence[str]) -> tuple[Family | None, int]:
    """Return the listed command that the words begin with, by any of its names, and the number of words in that name.

    The released name of a form gives a family that consists of this form alone.
    """
    by_name = {str(command["name"]): command for command in commands}
    listed = families(_near(commands, words[0])) if words else {}

    def family_of(released: str) -> Family:
        name, selector, _ = shown(released)
        if selector:
            return Family(released, by_name[released], [])
        return listed.get(name) or families(_near(commands, name.split()[0]))[name]

    if list(words[:2]) == ["ha", "drill"] and any(word.partition("=")[0] in ("--node", "--domain") for word in words):
        return family_of("ha what-if"), 2
    found: tuple[Family | None, int] = (None, 0)
    for length in range(1, min(len(words), _MAX_NAME_WORDS) + 1):
        name = " ".join(words[:length])
        if name in listed or (name in by_name and " --" not in name):
            found = (listed.get(name) or family_of(name), length)
    family, length = found
    has_spare_word = len(words) > length and not words[length].startswith("-")
    if family is None or (has_spare_word and family.base and not family.base["positionals"]):
        alias, alias_length = aliases.match_alias(by_name, words)
        if alias_length > length:
            return family_of(alias), alias_length
    return found


def match_command(commands: Sequence[CliCommand], words: Sequence[str]) -> tuple[CliCommand | None, int]:
    """Return the command or the first form that a command line selects, and the number of words in its name."""
    family, length = match_family(commands, words)
    command = next(iter(family.chosen_forms(words[length:])), family.base) if family else None
    return command, length if command else 0


def subcommands(commands: Sequence[CliCommand], words: Sequence[str]) -> list[CliCommand]:
    """Return the commands whose shown names begin with these words, or else those whose released names do.

    The first word may be an alias.
    """
    for name_of in (shown_name, str):
        names = [name_of(command["name"]).split() for command in commands]
        groups = {name[0] for name in names}
        starts = [list(words), [*(aliases.main_group(groups, word) for word in words[:1]), *words[1:]]]
        if found := [command for command, name in zip(commands, names, strict=True) if name[: len(words)] in starts]:
            return found
    return []


def summary_of(family: Family) -> str:
    """Return the summary of a listed command."""
    return family.base["summary"] if family.base else ONLY_FORMS[family.name]


def translate_error(command: CliCommand, error: CliError, commands: Sequence[CliCommand], prog: str) -> CliError:
    """Adapt a server error to the command line: name options instead of fields, and the command that lists names."""
    by_pointer = {f"/{field['name']}": field for field in command["fields"]}
    fields = {
        pointer: by_pointer.get("/" + pointer.split("/")[1]) if "/" in pointer else None
        for pointer, _ in error.field_errors
    }
    has_no_hint = error.hint == f"girginosvm explain {error.code}"  # the server has sent none
    if error.code in ("body-invalid", "query-invalid") and error.field_errors:
        named = [(_option_name(command, fields[pointer], pointer), detail) for pointer, detail in error.field_errors]
        details = [
            text if name[:2] == "--" and text.startswith(f"{name} ") else f"{name}: {text}" for name, text in named
        ]
        error.detail, error.field_errors = "; ".join(details), ()
        if has_no_hint:
            error.hint = f"{prog} {shown_name(command['name'])} --help"
    elif error.code == "agent-unreachable" and command["name"] == "quorum":
        error.hint = (
            "To check both services: systemctl status girginosvm girginosvm-raft; "
            "to list the VMs: virsh -c qemu:///system list --all"
        )
    elif error.code == "request-invalid" and error.field_errors and has_no_hint:
        error.hint = f"{prog} {shown_name(command['name'])} --help"
    elif error.code == "member-missing" and has_no_hint:
        error.hint = f"to list the nodes: {prog} status --quorum"
        if command["name"] == "node upgrade":  # a wrong command, such as `stop`, is taken for a node
            error.hint = f"name a node, or use --all; for a run that has begun: {prog} node run; {error.hint}"
    elif error.family == "Missing":
        resources = [field["ref"] for field in fields.values() if field and field.get("ref")]
        lists = [candidate["name"] for resource in resources for candidate in commands if _lists(candidate, resource)]
        error.hint = f"{prog} {shown_name(lists[0])}" if lists else error.hint
    return error


def _option_name(command: CliCommand, field: CommandField | None, pointer: str) -> str:
    if field is None:
        return "--why" if pointer == "/why" else pointer[1:] or "the request"  # all changes have this option
    return str(field["name"]).upper() if field["name"] in command["positionals"] else f"--{field['flag']}"


def _lists(command: CliCommand, resource: str) -> bool:
    return bool(command.get("paged")) and command["path"] == LIST_PATHS.get(resource)
