"""`vm export --output` and `vm exports download`: write an export to a file, which gets its name when it is
complete."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator
from typing import IO

from girginosvm.cli import remote, transfers
from girginosvm.cli.backup_files import new_file, not_written
from girginosvm.cli.client import Client, new_idempotency_key
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.notes import result_warnings
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.progress import ProgressPrinter, wait_for_operation
from girginosvm.cli.errors import CliError, usage_error
from girginosvm.cli.parsing import selector_options


def download(invocation: Invocation, client: Client, console: Console) -> int:
    """Download an export that its node has, and return the exit code."""
    if not invocation.options._output:
        raise usage_error("--output is missing", f"{console.prog} vm exports download EXPORT --output FILE")
    with _output(invocation.options._output, console) as file:
        size_bytes = transfers.save(client.stream(invocation.path, {}), file, console)
    return _print_result(invocation, size_bytes, console)


def export_to_file(invocation: Invocation, client: Client, console: Console) -> int:
    """Make an export, download it and delete it from its node. Returns the exit code."""
    target = invocation.options._output
    if (
        invocation.options._no_wait
        or selector_options.query_of(invocation.options)
        or len(invocation.for_each_name()) > 1
    ):
        raise usage_error("--output takes one VM, and waits for its export", "leave out --output")
    suffix = target.rpartition(".")[2].lower()
    if suffix in ("vmdk", "vdi", "vhd", "vhdx", "raw", "img", "ovf"):
        raise usage_error(
            f"an export cannot be a {suffix} file", "export the VM as qcow2, and convert the file with qemu-img convert"
        )
    if suffix in ("ova", "qcow2") and invocation.values.setdefault("type", suffix) != suffix:
        raise usage_error(f"--kind {invocation.values['type']} does not fit the name {target}", "leave out --kind")
    with _output(target, console) as file:
        export = _make_export(invocation, client, console)
        try:
            size_bytes = transfers.save(client.stream(f"/v1/exports/{export}/content", {}), file, console)
        except CliError, OSError, KeyboardInterrupt:
            command = f"{console.prog} vm exports download {export} --output FILE"
            console.print_message(f"the node keeps the export for 24 hours: {command}")
            raise
    with contextlib.suppress(CliError):  # then it expires
        client.send("DELETE", f"/v1/exports/{export}", {}, new_idempotency_key(), "")
    return _print_result(invocation, size_bytes, console)


def _make_export(invocation: Invocation, client: Client, console: Console) -> str:
    """Return the ID of the complete export. Ctrl-C cancels it."""
    answer = remote.send(invocation, client, can_server_wait=False)[0].value
    console.print_paragraphs(result_warnings(invocation.command["name"], answer))
    progress = ProgressPrinter(console.stderr, console.stderr_is_tty)
    try:
        wait_for_operation(client, answer["operation"], progress, timeout_s=invocation.options._timeout)
    except KeyboardInterrupt:
        with contextlib.suppress(CliError):
            client.send("POST", f"/v1/operations/{answer['operation']}/cancel", {}, new_idempotency_key(), "")
        raise
    return str(answer["export"])


@contextlib.contextmanager
def _output(target: str, console: Console) -> Iterator[IO[bytes]]:
    """Open the new file. kill(1) and a closed terminal delete an unfinished one, as Ctrl-C does."""
    if target == "-" and console.stdout_is_tty:
        raise usage_error("cannot write an export to a terminal", "name a file, or use a pipe")
    with contextlib.ExitStack() as stack:
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) == signal.SIG_DFL:  # nohup(1) ignores one
                stack.callback(signal.signal, number, signal.signal(number, signal.default_int_handler))
        try:
            with open(console.stdout.fileno(), "wb", closefd=False) if target == "-" else new_file(target) as file:
                yield file
        except OSError as error:
            raise not_written(target, error.strerror or str(error)) from None


def _print_result(invocation: Invocation, size_bytes: int, console: Console) -> int:
    if invocation.options._output != "-":
        remote.print_answer({"file": invocation.options._output, "size_bytes": size_bytes}, invocation, None, console)
    return 0
