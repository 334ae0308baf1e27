"""Runs one command line: finds the command, carries it out and returns the exit code."""

from __future__ import annotations

import argparse
import io
import itertools
import os
import sys
from collections.abc import Mapping
from typing import IO, Final

from girginosvm.cli import commands, local, remote
from girginosvm.cli.client import REQUEST_TIMEOUT_S, Client
from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display import output
from girginosvm.cli.errors import (
    EXIT_CODES,
    INTERRUPTED,
    STILL_RUNNING,
    CliError,
    StillRunning,
    exit_code_of,
    usage_error,
)
from girginosvm.cli.parsing import aliases, arguments, command_parser, secret_input
from girginosvm.core.system.root import resolve_root

# When the agent is unreachable or has no state yet, `doctor` reads this node's files instead.
_OFFLINE_CODES: Final = ("agent-unreachable", "state-awaited")
# The agent answers these commands after it has read a whole archive, host or database, or waited for a guest.
_TRANSFERS: Final = (
    "restore",
    "backup download",
    "vm exec",
    "vm import",
    "vm import-host scan",
    "vm import-host start",
    "cluster replace-database",
)
_TRANSFER_TIMEOUT_S: Final = 3600.0


class CommandLine:
    """Runs command lines. Tests pass their own streams and environment."""

    def __init__(self, prog: str, stdout: IO[str], stderr: IO[str], environment: Mapping[str, str]) -> None:
        self._console = output.Console(prog, stdout, stderr)
        # Values from an environment file may end with a carriage return.
        self._environment = {name: value.strip() for name, value in environment.items()}
        self._commands = (*COMMANDS, *commands.LOCAL_COMMANDS)

    def run(self, words: list[str]) -> int:
        """Carry out the command and return the exit code. Errors are printed on stderr."""
        try:
            return self._run(words)
        except CliError as error:
            self._console.print_error(error)
            return error.exit_code
        except StillRunning as running:
            prog = self._console.prog
            hint = f"the operation continues: {prog} operation show {running.operation}"
            self._console.print_message(f"{prog}: {running.reason}; {hint}")
            return STILL_RUNNING

    def _run(self, words: list[str]) -> int:
        global_options, words = command_parser.split_global_options(words)
        words = commands.with_cluster_selftest(words)
        if words[:1] == ["help"]:
            words = [*words[1:], "--help"]
        elif words[-1:] == ["help"] and commands.match_family(self._commands, words)[0] is None:
            words[-1] = "--help"
        own_words = arguments.split_at_double_dash(words)[0]
        wants_help = any(word in ("-h", "--help") for word in own_words)
        family, name_length = commands.match_family(self._commands, own_words)
        if family is None:
            return self._print_overview(_words_of_name(words), wants_help)
        try:
            invocations = self._parse(family, [*global_options, *words[name_length:]], wants_help)
        except SystemExit as end:  # the help has been printed
            return int(end.code or 0)
        for n, invocation in enumerate(invocations):
            try:
                exit_code = self._run_command(invocation, global_options, words[name_length - 1])
            except CliError as error:
                error.detail += "; the changes before this one were made" if n else ""
                raise
            if exit_code:
                return exit_code
        return 0

    def _parse(self, family: commands.Family, words: list[str], wants_help: bool) -> list[Invocation]:
        """Return the commands of a line, which are several if it has several forms. Nothing is sent yet."""
        prog, formatter = self._console.prog, _help_formatter(colors=wants_help and self._console.stdout_is_tty)
        chosen = family.chosen_forms(words)
        if family.base and not chosen and not (wants_help and family.forms):
            return [arguments.parse(family.base, words, prog, formatter)]
        from girginosvm.cli.parsing import forms  # most command lines have no form

        if chosen:
            parts = forms.split_line(family, words, prog)
            invocations = [arguments.parse(command, own, prog, formatter) for command, own in parts]
            if len(invocations) > 1:
                forms.derive_keys(invocations)
            return invocations
        if family.base:
            return [arguments.parse(family.base, words, prog, formatter, forms=forms.describe(family, prog))]
        if not wants_help:
            selectors = ", ".join(flag for form in family.forms for flag in family.selectors(form))
            raise usage_error(f"{family.name} needs one of these options: {selectors}", f"{prog} {family.name} --help")
        self._console.stdout.write(f"{commands.summary_of(family)}.\n\n{forms.describe(family, prog)}\n")
        raise SystemExit(0)

    def _run_command(self, invocation: Invocation, global_options: list[str], verb: str) -> int:
        command = invocation.command
        invocation.options._environment = self._environment
        doubts = (*arguments.rule_warnings(invocation), *arguments.duration_warnings(invocation))
        for warning in (*getattr(invocation.options, "_warnings", ()), *doubts):
            self._console.print_message(f"{self._console.prog}: {warning}")
        if command["kind"] == "local":
            return self._run_local(invocation)
        from girginosvm.cli.display.outdated_notes import outdated_notes  # the help needs none of these
        from girginosvm.cli.parsing.mistaken_options import MistakenOptions
        from girginosvm.cli.running import dispatch

        mistakes = MistakenOptions(invocation, global_options, self._environment)
        try:
            client = self._create_client(invocation.options, command["name"])
            mistakes.refuse(client)
            if client.has_token:  # root on a node may run everything
                from girginosvm.cli.own_commands import OwnCommands

                self._console.advise = OwnCommands(client, command["name"]).advise
            if command["name"] in aliases.CREATE_OR_CHANGE.values() and verb != "set":
                remote.require_new_name(invocation, client, self._console)
            exit_code = dispatch.run(invocation, client, self._console)
            self._console.print_paragraphs(outdated_notes(invocation, client))
            return exit_code
        except CliError as error:
            checks_this_host = command["name"] == "doctor" and not invocation.values.get("node")
            if checks_this_host and error.code in _OFFLINE_CODES and not local.is_remote(invocation):
                return self._run_offline_doctor(invocation, error.detail)
            mistakes.add_hint(error)
            raise commands.translate_error(command, error, COMMANDS, self._console.prog) from None

    def _print_overview(self, words: list[str], wants_help: bool) -> int:
        """List the commands that begin with these words; suggest others if there are none."""
        from girginosvm.cli.help import overview  # other commands do not need it

        if not words:
            overview.print_start_page(self._commands, self._console)
            return 0 if wants_help else 2
        if words == ["all"] and wants_help:
            overview.print_all(self._commands, self._console)
            return 0
        if commands.subcommands(self._commands, words):
            overview.print_subcommands(self._commands, words, self._console)
            return 0 if wants_help else 2
        from girginosvm.cli.parsing import suggestions  # for mistakes only

        prog = self._console.prog
        names = [str(command["name"]) for command in self._commands]
        resource = words[0] if commands.subcommands(self._commands, words[:1]) else "--help"
        suggestion = suggestions.suggest_command(names, words)
        hint = f"did you mean '{prog} {suggestion}'?" if suggestion else f"to list the commands: {prog} {resource}"
        raise usage_error(f"unknown command {' '.join(words[:3])!r}", hint)

    def _run_local(self, invocation: Invocation) -> int:
        root = resolve_root(invocation.options._root, self._environment)
        match invocation.command["name"]:
            case "completion":
                from girginosvm.cli.parsing import completion  # other commands do not need it

                self._console.stdout.write(completion.script(invocation.values["shell"]))
            case "explain":
                self._explain(invocation)
            case "image catalogue":
                from pathlib import Path

                from girginosvm.cli.signing.catalogue import write_catalogue  # imports cryptography

                paths = (Path(invocation.values[name]).expanduser() for name in ("directory", "signing_key"))
                remote.print_answer(write_catalogue(*paths), invocation, None, self._console)
            case "module sign":
                from girginosvm.cli.signing.licence import write_licence  # imports cryptography

                remote.print_answer(write_licence(invocation.values), invocation, None, self._console)
            case "doctor bundle":
                from girginosvm.cli.diagnostics import support_bundle  # imports half of the product

                bundle = support_bundle.SupportBundle(root, self._environment, self._create_client(invocation.options))
                path = invocation.values.get("file") or support_bundle.default_name()
                remote.print_answer(bundle.write(path), invocation, None, self._console)
            case "doctor logs":
                from girginosvm.cli.diagnostics.logs import command as logs  # imports the database code

                if local.is_remote(invocation):
                    raise usage_error("doctor logs reads the logs of this host", "run it on the node, without --url")
                return logs.run(root, invocation, self._console)
            case "run-script":
                from girginosvm.cli import scripts  # rarely needed

                client = self._create_client(invocation.options)
                return scripts.run(root, invocation, client, self._console, is_remote=local.is_remote(invocation))
            case _:
                self._show_settings(root, invocation)
        return 0

    def _show_settings(self, root: str, invocation: Invocation) -> None:
        from girginosvm.cli.running_service import find_running_service  # other commands do not need it

        service = find_running_service(root)
        environment, options = service or (self._environment, {})
        self._console.print_result(local.settings(root, environment, **options), invocation)
        if invocation.is_table:
            self._console.stdout.flush()
            self._console.print_message(local.RUNNING_SERVICE_NOTE if service else local.NO_SERVICE_NOTE)

    def _explain(self, invocation: Invocation) -> None:
        page = local.explain(invocation.values.get("code", ""))
        if "items" in page or not invocation.is_table:
            self._console.print_result(page, invocation)
            return
        output.write_problem_page(
            local.find_page(page["code"]), self._console.stdout, terminal=self._console.stdout_is_tty
        )
        local.print_manual_start_note(page["commands"], invocation, self._console)

    def _run_offline_doctor(self, invocation: Invocation, reason: str) -> int:
        """Check this node from its files. ``reason`` says why the agent did not answer."""
        from girginosvm.cli.diagnostics import offline  # imports half of the product

        root = resolve_root(invocation.options._root, self._environment)
        value = offline.diagnose(root, self._environment, reason)
        self._console.print_result(value, invocation)
        local.print_manual_start_note([check["next"] for check in value["checks"]], invocation, self._console)
        return exit_code_of("doctor", value)

    def _create_client(self, options: argparse.Namespace, command: str = "") -> Client:
        environment = self._environment
        if options._token_file:
            token = secret_input.read_line(options._token_file, "--token-file")
            token = secret_input.clean_token(token, "the text in --token-file")
        elif options._token:
            token = secret_input.clean_token(options._token, "--token")
        else:
            token = secret_input.clean_token(environment.get("GIRGINOSVM_API_TOKEN", ""), "GIRGINOSVM_API_TOKEN")
        root = resolve_root(options._root, environment)
        return Client(
            local.resolve_socket(options._socket, root, environment),
            url=options._url or ("" if options._socket else environment.get("GIRGINOSVM_API", "")),
            token=token,
            ca=options._ca or environment.get("GIRGINOSVM_API_CA", ""),
            own_ca=os.path.join(root, "var/lib/girginosvm/pki/ca.crt"),
            timeout_s=_TRANSFER_TIMEOUT_S if command in _TRANSFERS else REQUEST_TIMEOUT_S,
        )


def _words_of_name(words: list[str]) -> list[str]:
    """Return the words that are meant as a command's name. They end at an option, whose value may be a secret."""
    rest = itertools.dropwhile(
        lambda word: word.startswith("-"), (each for each in words if each not in ("-h", "--help"))
    )
    return list(itertools.takewhile(lambda word: not word.startswith("-"), rest))


def _help_formatter(*, colors: bool) -> type[argparse.HelpFormatter]:
    if not colors:
        return argparse.RawDescriptionHelpFormatter
    from rich_argparse import RawDescriptionRichHelpFormatter  # takes 100 ms to import

    return RawDescriptionRichHelpFormatter


def main(words: list[str], prog: str) -> int:
    """Run the command line of this process and return the exit code."""
    for stream in (sys.stdout, sys.stderr):  # characters that the terminal cannot encode are shown as \\u015f
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")
    if isinstance(sys.stdin, io.TextIOWrapper):
        sys.stdin.reconfigure(errors="replace")
    try:
        code = CommandLine(prog, sys.stdout, sys.stderr, os.environ).run(words)
        sys.stdout.flush()
    except BrokenPipeError:  # the reader has closed the pipe, as head(1) does
        # Python flushes stdout once more at exit; give it somewhere to go (Python docs, signal, SIGPIPE).
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except KeyboardInterrupt:
        return INTERRUPTED
    except Exception:
        # A bug in the command line: its report needs the traceback.
        import traceback

        sys.stderr.write(secret_input.hide_secrets(traceback.format_exc(), words, os.environ))
        return EXIT_CODES["Bug"]
    return code
