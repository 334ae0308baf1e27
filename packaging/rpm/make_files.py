"""Writes the files of the packages that are made from others: man pages, shell completion and licence texts.

    make_files.py OUTPUT TREE PACKAGES

``TREE`` is the compiled program, ``PACKAGES`` the directory with the Python packages that it was compiled from.
"""

from __future__ import annotations

import argparse
import importlib.metadata
import re
import shutil
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

REPO: Final = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(REPO))

from girginosvm import __version__  # noqa: E402 - the path is set above
from girginosvm.cli.command_table import COMMANDS  # noqa: E402
from girginosvm.cli.commands import DAEMONS, LOCAL_COMMANDS, CliCommand  # noqa: E402
from girginosvm.cli.parsing import command_parser, completion  # noqa: E402
from girginosvm.daemon import selftest  # noqa: E402

ALL_COMMANDS: Final = sorted((*COMMANDS, *LOCAL_COMMANDS), key=lambda command: command["name"])
SHARED_GROUPS: Final = ("request options", "global options")
# Nuitka also contains the sources of libraries; these two become part of the program.
LICENSE_FILE: Final = re.compile(
    r"(\.dist-info/|inline_copy/(zlib|python_hacl)/).*(licen[cs]e|copying|notice)[^/]*$", re.IGNORECASE
)
EXIT_STATUS: Final = (
    ("0", "Success."),
    ("2", "Wrong input."),
    ("3", "Not signed in, or not allowed."),
    ("4", "Not found."),
    ("5", "Not possible in the present state."),
    ("7", "No quorum, or busy. Try again."),
    ("8", "The outcome is unknown. The same --idempotency-key can be sent again."),
    ("9", "The host reported an error."),
    ("10", "Refused by a safety rule, or the confirmation is missing."),
    ("11", "The operation still runs."),
    ("70", "A fault in girginosvm."),
)
FILES: Final = (
    ("/etc/girginosvm/girginosvm.toml", "Settings of this node."),
    ("/var/lib/girginosvm", "Data of this node."),
    ("/run/girginosvm", "Sockets."),
)


def escape(text: str) -> str:
    """Return the text without a meaning for groff."""
    text = (
        text.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq").replace("^", "\\(ha").replace("~", "\\(ti")
    )
    return re.sub(r"^\.", r"\\&.", text, flags=re.MULTILINE)


def tagged(tag: str, text: str) -> str:
    """Return a paragraph with a tag in bold in front of it."""
    return f".TP\n.B {escape(tag)}\n{escape(text)}\n"


def options(actions: Iterable[argparse.Action]) -> Iterator[str]:
    """Return a paragraph for each visible argument."""
    for action in actions:
        if action.help == argparse.SUPPRESS:
            continue
        value = action.metavar or ("|".join(map(str, action.choices)) if action.choices else "")
        name = ", ".join(action.option_strings)
        tag = f"{name} {value}" if name and action.nargs != 0 else name or str(value)
        yield tagged(tag, (action.help or "").replace("%%", "%"))


def command_section(command: CliCommand, prog: str) -> str:
    """Return the description of one command, without the options that all commands have."""
    parser = command_parser.build_parser(command, prog, argparse.RawDescriptionHelpFormatter)
    usage = parser.format_usage().removeprefix("usage: ").strip()
    paragraphs = [f"{command['summary']}.", command["doc"]]
    text = f'.SS "{command["name"]}"\n.B {escape(" ".join(usage.split()))}\n'
    text += "".join(f".PP\n{escape(paragraph)}\n" for paragraph in paragraphs if paragraph)
    for group in parser._action_groups:
        if group.title in ("arguments", "options"):
            text += "".join(options(group._group_actions))
    if command["examples"]:
        text += ".PP\n.EX\n" + "".join(f"{escape(example)}\n" for example in command["examples"]) + ".EE\n"
    return text


def daemon_section(name: str, summary: str) -> str:
    """Return the description of a command that has options of its own."""
    text = f'.SS "{name}"\n{escape(summary)}.\n'
    if name != "selftest":
        return f"{text}systemd starts it.\n"
    return f"{text}.PP\n.nf\n{escape(selftest.build_parser().format_help())}.fi\n"


def shared_options(prog: str) -> Iterator[str]:
    """Return the options that many commands have, each of them once."""
    for title in SHARED_GROUPS:
        seen: dict[str, argparse.Action] = {}
        for command in ALL_COMMANDS:
            parser = command_parser.build_parser(command, prog, argparse.RawDescriptionHelpFormatter)
            for group in parser._action_groups:
                if group.title == title:
                    for action in group._group_actions:
                        seen.setdefault(action.option_strings[0], action)
        yield f".SH {title.upper()}\n" + "".join(options(seen.values()))


def man_page(prog: str, summary: str, description: str, commands: Sequence[CliCommand], see_also: str) -> str:
    """Return a man page of section 8 with these commands."""
    daemons = DAEMONS if prog == "girginosvm" else ()
    sections = [
        f'.TH {prog.upper()} 8 "" "girginosvm {__version__}" "girginosvm"\n',
        f".SH NAME\n{prog} \\- {escape(summary)}\n",
        f".SH SYNOPSIS\n.B {prog}\n.I COMMAND\n.RI [ OPTIONS ]\n",
        f".SH DESCRIPTION\n{escape(description)}\n",
        ".SH COMMANDS\n",
        *(command_section(command, prog) for command in commands),
        *(daemon_section(name, text) for name, text in daemons),
        *shared_options(prog),
        ".SH EXIT STATUS\n" + "".join(tagged(*row) for row in EXIT_STATUS),
        ".SH FILES\n" + "".join(tagged(*row) for row in FILES),
        f".SH SEE ALSO\n{see_also}\n",
    ]
    return "".join(sections)


def write_man_pages(folder: Path) -> None:
    """Write girginosvm(8) and girginosvm-center(8)."""
    folder.mkdir(parents=True)
    page = man_page(
        "girginosvm",
        "VMs on a cluster of hosts",
        "Controls the VMs of this host and of its cluster. Root on a node needs no password.",
        ALL_COMMANDS,
        ".BR girginosvm-center (8),\n.BR virsh (1)",
    )
    (folder / "girginosvm.8").write_text(page, encoding="utf-8")
    page = man_page(
        "girginosvm-center",
        "panel and API of a whole cluster",
        "The same program as girginosvm, with all of its commands. These concern centers: nodes that also serve the "
        "cluster's panel and API on port 1997.",
        [command for command in ALL_COMMANDS if command["name"].startswith("center ")],
        ".BR girginosvm (8)",
    )
    (folder / "girginosvm-center.8").write_text(page, encoding="utf-8")


def write_completion(folder: Path) -> None:
    """Write the scripts as each shell loads them from its own directory."""
    folder.mkdir(parents=True)
    (folder / "bash").write_text(completion.script("bash"), encoding="utf-8")
    (folder / "fish").write_text(completion.script("fish"), encoding="utf-8")
    # zsh runs the file itself at the first completion.
    zsh = re.sub(r"^compdef _girginosvm .*$", '_girginosvm "$@"', completion.script("zsh"), flags=re.MULTILINE)
    (folder / "zsh").write_text(zsh, encoding="utf-8")


def write_licenses(folder: Path, tree: Path, packages: Path) -> None:
    """Copy the licences of all parts of the compiled program. A part without one ends the build."""
    folder.mkdir(parents=True)
    shutil.copy(Path(sysconfig.get_path("stdlib"), "LICENSE.txt"), folder / "Python.txt")
    installed = {
        re.sub(r"[-_.]+", "-", distribution.name).lower(): distribution
        for distribution in importlib.metadata.distributions(path=[str(packages)])
    }
    lock = (REPO / "requirements/run.txt").read_text(encoding="utf-8")
    names = re.findall(r"^([a-z0-9-]+)==(?!.*sys_platform == 'win32')", lock, re.MULTILINE)
    is_compiled = (tree / "girginosvm.bin").read_bytes()[:4] == b"\x7fELF"
    for name in [*names, *["nuitka"] * is_compiled]:
        distribution = installed[name]
        files = [file for file in distribution.files or [] if LICENSE_FILE.search(str(file)) and file.suffix != ".py"]
        if not files:
            raise SystemExit(f"{name} has no licence text")
        for file in files:
            inner = re.sub(r"^[^/]*\.dist-info/(licenses/)?", "", str(file)).replace("/", "-")
            shutil.copy(Path(str(distribution.locate_file(file))), folder / f"{name}-{inner}")
    panel_licenses = sorted((REPO / "assets/web/vendor/licenses").glob("*.txt"))
    if not panel_licenses:
        raise SystemExit("the libraries of the panel are missing; make tools installs them")
    for path in panel_licenses:
        shutil.copy(path, folder)
    for library in sorted(tree.glob("*.so.*")):  # those of Python, which build/release_python.sh has installed
        if not library.name.startswith("libpython"):
            shutil.copy(packages.parents[3] / f"exe-python/licenses/{library.name.partition('-')[0]}.txt", folder)


def main(output: Path, tree: Path, packages: Path) -> None:
    """Write everything below ``output``, which must not have it yet."""
    write_man_pages(output / "man")
    write_completion(output / "completion")
    write_licenses(output / "licenses", tree, packages)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
