"""Carries out commands on an agent: queries, changes, uploads and streams."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from girginosvm.cli.client import Client, Response, new_idempotency_key, with_query
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.cells import escape_control_characters
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import STILL_RUNNING, CliError, usage_error
from girginosvm.cli.parsing import backup_names
from girginosvm.cli.running.steps import find_step
from girginosvm.core.texts.command_names import shown_name

_PAGE_SIZE: Final = 500
_MAX_PAGE_SIZE: Final = 1000
# Lists that only grow, with the order that begins with their newest rows. A terminal shows the last rows only.
_NEWEST_FIRST: Final = {"event list": "-index", "operation list": "-created_at"}
_TERMINAL_ROWS: Final = 50
# How long the server may hold a response until its operation has ended.
_SERVER_WAIT_S: Final = 2


def fetch(invocation: Invocation, client: Client, console: Console) -> Any:
    """Return the result of a query, with all its pages."""
    if invocation.command.get("paged"):
        return _fetch_pages(invocation, client, console)
    value = client.get(invocation.path, invocation.parameters).value
    while invocation.command.get("chunked") and (after := value.pop("next", "")):
        value = client.get(invocation.path, {**invocation.parameters, "after": after}).value
    return value


def _fetch_pages(invocation: Invocation, client: Client, console: Console) -> dict[str, Any]:
    """Return all rows of a list, or as many as ``--limit`` says. After ``--cursor``, the default is one page."""
    query = dict(invocation.parameters)
    newest_first = _NEWEST_FIRST.get(invocation.command["name"], "")
    if newest_first and not {"cursor", "sort"} & query.keys() and (max_rows := _max_newest_rows(invocation, console)):
        return _fetch_newest(client, invocation.path, {**query, "sort": newest_first}, max_rows, console)
    if default_sort := terminal_sort(invocation, console):
        query["sort"] = default_sort
    row_limit = query.get("limit", _PAGE_SIZE if "cursor" in query else None)
    rows: list[Any] = []
    while True:
        query["limit"] = _PAGE_SIZE if row_limit is None else min(row_limit - len(rows), _MAX_PAGE_SIZE)
        page = client.get(invocation.path, query).value or {}
        rows += page.get("items", [])
        next_cursor = str(page.get("next") or "")
        if not next_cursor or (row_limit is not None and len(rows) >= row_limit):
            break
        query["cursor"] = next_cursor
    rest = {"next": next_cursor} | {name: page.get(name) for name in ("outdated", "selection", "selected_vms")}
    return {"items": rows} | {name: value for name, value in rest.items() if value}


def terminal_sort(invocation: Invocation, console: Console) -> str:
    """Return the field by which a terminal sorts this list, unless the user has chosen an order or a page."""
    has_order = bool({"cursor", "sort"} & invocation.values.keys())
    return (
        "name" if invocation.command["name"] == "vm list" and console.has_reader(invocation) and not has_order else ""
    )


def _max_newest_rows(invocation: Invocation, console: Console) -> int:
    """Return how many of the newest rows to show: ``--limit``, the default of a terminal, or 0 for all rows."""
    default = _TERMINAL_ROWS if console.has_reader(invocation) else 0
    return int(invocation.values.get("limit") or default)


def _fetch_newest(client: Client, path: str, query: dict[str, Any], max_rows: int, console: Console) -> dict[str, Any]:
    """Return the newest rows of a list, the newest one last."""
    rows: list[Any] = []
    while len(rows) < max_rows:
        page = client.get(path, {**query, "limit": min(max_rows - len(rows), _PAGE_SIZE)}).value or {}
        rows += page.get("items", [])
        query["cursor"] = str(page.get("next") or "")
        if not query["cursor"]:
            return {"items": rows[::-1]}
    console.print_message(f"These are the newest {max_rows}. For more: --limit N; for all: -f json without --limit.")
    return {"items": rows[::-1]}


def execute(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry out a command that changes something, wait until it is done, and return the exit code."""
    command, options = invocation.command, invocation.options
    if command.get("destructive"):
        from girginosvm.cli.display import confirmation  # other commands do not need it

        if options._dry_run:
            return confirmation.dry_run([invocation], client, console)
        confirmation.confirm([invocation], client, console)
    can_server_wait = not options._no_wait and options._timeout is None and not console.stderr_is_tty
    try:
        response, ended = send(invocation, client, can_server_wait=can_server_wait)
    except CliError as error:
        if error.code != "vm-hibernated":
            raise
        from girginosvm.cli import hibernation  # rarely needed

        hibernation.discard_if_confirmed(invocation, error, client, console)
        response, ended = send(invocation, client, can_server_wait=can_server_wait)
    value = response.value
    if follow_up := find_step(command["name"], "follow_up"):
        value = follow_up(invocation, client, console, value)
    operation = str(value.get("operation") or "") if isinstance(value, dict) else ""
    is_begun = response.status == 202 or command["name"].startswith("storage pool ")  # not each new pool has one
    if operation and is_begun and not options._no_wait:
        ended = _wait_for_operation(client, operation, ended, options._timeout, console)
        value = {**with_names(backup_names.with_backup_taken(value, ended), ended), "state": ended["state"]}
    elif operation and options._no_wait:
        value = _describe_operation(client, operation, value)
    if complete := find_step(command["name"], "complete"):
        invocation.first_answer = response.value
        value = complete(invocation, client, console, value)
    is_plain_table = invocation.is_table and not console.stdout_is_tty
    print_answer(_with_given_names(value, invocation) if is_plain_table else value, invocation, client, console)
    print_notes(invocation, client, console, value)
    if options._no_wait or invocation.values.get("rehearse"):
        return 0
    return _wait_for_membership(client, invocation, value, console)


def print_notes(invocation: Invocation, client: Client, console: Console, answer: Any) -> None:
    """Print what a command adds below its answer."""
    if add_notes := find_step(invocation.command["name"], "add_notes"):
        add_notes(invocation, client, console, answer)


def require_new_name(invocation: Invocation, client: Client, console: Console) -> None:
    """Refuse to create an object that exists, since the request would change it."""
    name = invocation.values["name"]
    try:
        existing = client.get(invocation.fill_path(invocation.path + "/{name}")).value
    except CliError as error:
        if error.family == "Missing":
            return
        raise
    if existing["name"] == name:  # otherwise the name is the beginning of another object's ID
        hint = f"to change it: {console.prog} {shown_name(invocation.command['name'])} {name}"
        raise CliError("Conflict", "", f"the name {name} is taken, so nothing was created", hint=hint)


def print_answer(value: Any, invocation: Invocation, client: Client | None, console: Console) -> None:
    """Print the answer of a change: on a terminal as a sentence, and elsewhere as its fields."""
    if console.has_reader(invocation):
        from girginosvm.cli.display import answers  # for terminals only

        answers.print_for_reader(value, invocation, client, console)
    elif value is not None:
        console.print_result(value, invocation)


def send(invocation: Invocation, client: Client, *, can_server_wait: bool) -> tuple[Response, dict[str, Any] | None]:
    """Send a change. Returns the response, and the operation that it started if that has ended already.

    Waiting on the server is faster, but a terminal shows the progress from the beginning, which needs polling.
    """
    command = invocation.command
    key, reason = idempotency(invocation)
    request = partial(client.send, command["method"], invocation.path, invocation.parameters, key, reason)
    try:
        response = request(wait_s=_SERVER_WAIT_S if key and can_server_wait else 0)
        if "content-location" not in response.headers:
            return response, None
        return request(), response.value  # with the same key, the server repeats the original answer
    except CliError as error:
        if backup_names.drop_implied_option(invocation, error):
            return send(invocation, client, can_server_wait=can_server_wait)
        _add_retry_hint(error, key)
        raise


def _wait_for_operation(
    client: Client, operation: str, ended: dict[str, Any] | None, timeout_s: float | None, console: Console
) -> dict[str, Any]:
    from girginosvm.cli.display.progress import ProgressPrinter, check_operation, wait_for_operation  # for changes only

    progress = ProgressPrinter(console.stderr, console.stderr_is_tty)
    if ended is not None:
        progress.update(ended)
        return check_operation(ended)
    try:
        return wait_for_operation(client, operation, progress, timeout_s=timeout_s)
    except KeyboardInterrupt:
        console.print_message(f"the operation continues: {console.prog} operation show {operation}")
        raise


def _wait_for_membership(client: Client, invocation: Invocation, answer: Any, console: Console) -> int:
    """Wait until a membership change is complete. Returns exit code 11 if it still runs after the timeout."""
    from girginosvm.cli.display.progress import ProgressPrinter, wait_for_membership  # for changes only

    progress = ProgressPrinter(console.stderr, console.stderr_is_tty)
    hint = f"the change continues: {console.prog} status"
    try:
        latest = wait_for_membership(
            client, invocation.command["name"], answer, progress, timeout_s=invocation.options._timeout
        )
    except KeyboardInterrupt:
        console.print_message(hint)
        raise
    if latest is None:
        return 0
    console.print_message(latest.text if latest.done else f"{console.prog}: {latest.text}; {hint}")
    return 0 if latest.done else STILL_RUNNING


def _describe_operation(client: Client, operation: str, answer: dict[str, Any]) -> dict[str, Any]:
    """Add names and the state of its operation to an answer, if the server can provide them."""
    try:
        value = client.get(f"/v1/operations/{operation}").value
    except CliError:
        return answer
    return {**with_names(answer, value), "state": value["state"]}


def with_names(answer: dict[str, Any], operation: dict[str, Any]) -> dict[str, Any]:
    """Add the name of the operation's object, and replace the ID of the node by its name."""
    subject = {"name": operation["subject_name"]} if operation.get("subject_name") else {}
    is_same_node = operation.get("kind") != "vm.migrate"  # its answer has the target, and its operation the source
    node = {"node": operation["node"]} if "node" in answer and operation.get("node") and is_same_node else {}
    return {**subject, **answer, **node}


def _with_given_names(answer: Any, invocation: Invocation) -> Any:
    """Replace IDs by the names that the user gave on the command line."""
    if not isinstance(answer, dict) or "name" in answer:
        return answer
    names = invocation.positional_values
    return {key: names.get(key, value) if isinstance(value, str) else value for key, value in answer.items()}


def upload(invocation: Invocation, client: Client, console: Console) -> int:
    """Send a file and print the answer."""
    from girginosvm.cli import transfers  # other commands do not need it

    key, reason = idempotency(invocation)
    path = invocation.options._file
    try:
        with transfers.open_with_progress(path, console) as file:
            route = with_query(invocation.path, invocation.parameters)
            response = client.upload(invocation.command["method"], route, file, key, reason)
    except CliError as error:
        _add_retry_hint(error, key)
        raise
    except OSError as error:
        raise usage_error(f"cannot read {path}: {error.strerror}") from error
    print_answer(response.value, invocation, client, console)
    return 0


def print_stream(invocation: Invocation, client: Client, console: Console) -> int:
    """Print an output as it arrives. On a terminal, control characters other than tabs are escaped."""
    import codecs  # other commands do not need it

    from girginosvm.cli.follow_output import follow

    decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")
    for chunk in follow(client, invocation.path, invocation.parameters, console.print_message):
        text = decoder.decode(chunk)
        if console.stdout_is_tty:
            lines = text.replace("\r\n", "\n").split("\n")
            text = "\n".join("\t".join(map(escape_control_characters, line.split("\t"))) for line in lines)
        console.stdout.write(text)
        console.stdout.flush()
    return 0


def idempotency(invocation: Invocation) -> tuple[str, str]:
    """Return the idempotency key and the reason of a change. Both are empty if the command does not support them."""
    if not invocation.command.get("idempotent"):
        return "", ""
    return invocation.options._key or new_idempotency_key(), invocation.options._why


def _add_retry_hint(error: CliError, key: str) -> None:
    """Explain how to repeat a request whose outcome is unknown."""
    if error.family != "Unknown" and error.code != "request-in-flight":
        return
    if key:
        error.hint = f"repeat the command with --idempotency-key {key}; it will not be applied twice"
    else:
        error.hint = "the change may have been applied; check the present state before you repeat the command"
