"""`vm import`: uploads files or asks for credentials, and follows the import until it ends or needs the user."""

from __future__ import annotations

import html
import os
import re
import sys
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from girginosvm.cli import node_installation, remote, transfers
from girginosvm.cli.client import Client, with_query
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.progress import ProgressPrinter, wait_for_operation
from girginosvm.cli.errors import CliError, error_from_response, usage_error
from girginosvm.cli.running import new_vms

_MAX_DESCRIPTOR_BYTES: Final = 4 * 1024 * 1024
# How an OVF and the descriptor of a VMDK name the files that belong to them.
_REFERENCES: Final = {
    ".ovf": re.compile(r"""<(?:\w+:)?File\s[^>]*?\bhref\s*=\s*(["'])(.+?)\1"""),
    ".vmdk": re.compile(r'^(?:RW|RDONLY)\s+\d+\s+\w+\s+(")(.+?)"', re.MULTILINE),
}
_INTERFACE_RESULTS: Final = {
    "answered": "the guest has answered on {answered}.",
    "other-address": "the guest uses {answered}, which the interface does not have.",
    "dhcp": "the guest has asked for an address by DHCP.",
    "silent": "the guest has shown no address. Check its network settings, or try a longer --duration.",
    "disconnected": "it is disconnected, and was not tested.",
    "untested": "the node could not test it; see the log of the node.",
}
NEEDS_CREDENTIALS: Final = "import-credentials-needed"


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry out `vm import`, `finish`, `resume` or `try`, and return the exit code."""
    if invocation.command["name"] == "vm import try":
        return max(_try(each, client, console) for each in invocation.for_each_name())
    return (_start if invocation.command["name"] == "vm import" else _continue)(invocation, client, console)


def _start(invocation: Invocation, client: Client, console: Console) -> int:
    values = invocation.values
    sources = [each.values["source"] for each in invocation.for_each_name() if "source" in each.values]
    if bool(sources) == ("upload" in values):
        raise usage_error("name either SOURCE or --upload", f"{console.prog} vm import --help")
    if any(map(_is_on_host, sources)):
        if len(sources) > 1:
            raise usage_error("a source on a host cannot be combined with other sources")
        ask(invocation, sources[0], client, console)
    elif sources:
        del values["source"]
        options = invocation.options  # after a command that does not wait for the copy, a script may reuse the file
        may_link = "://" not in client.address and not (options._no_wait or options._dry_run or options._timeout)
        values["upload"] = _upload(with_companions(sources), client, console, may_link=may_link)
    try:
        if invocation.options._dry_run:
            return _preview(invocation, client, console)
        started = remote.send(invocation, client, can_server_wait=False)[0].value
    except CliError as error:
        if not error.code.startswith(("import-source-", "image-")):
            _offer_upload(invocation, console)
        raise
    return _conclude(invocation, _follow(invocation, started, client, console), client, console)


def _continue(invocation: Invocation, client: Client, console: Console) -> int:
    def request() -> dict[str, Any]:
        return _follow(invocation, remote.send(invocation, client, can_server_wait=False)[0].value, client, console)

    if invocation.values.get("host_key"):
        ask(invocation, client.get(invocation.fill_path("/v1/imports/{name}")).value["source"], client, console)
    found = request()
    if (found["problem"] or {}).get("code") == NEEDS_CREDENTIALS and sys.stdin.isatty() and console.stderr_is_tty:
        invocation.values["host_key"], invocation.options._key = found["host_key"], None
        ask(invocation, found["source"], client, console)
        found = request()
    return _conclude(invocation, found, client, console)


def _try(invocation: Invocation, client: Client, console: Console) -> int:
    vm = remote.send(invocation, client, can_server_wait=False)[0].value["vm"]
    found = _follow(invocation, client.get(f"/v1/imports/{vm}").value | {"vm": vm}, client, console)
    trial = found["trial"]
    look = (
        f"{console.prog} vm import show --screenshot {full_name(found)} > screen.png" if trial["has_screenshot"] else ""
    )
    if trial["result"] in ("failed", "cancelled"):
        problem = trial["problem"] or {"code": "cancelled", "detail": "another request has ended the trial boot"}
        raise error_from_response(
            409, problem | {"hint": look or f"{console.prog} vm console --log {full_name(found)}"}
        )
    shown = {"name": found["name"], "result": trial["result"]}
    remote.print_answer(shown if invocation.is_table else found, invocation, None, console)
    if invocation.is_table:
        console.print_paragraphs([describe_interface(each) for each in found.get("trial_interfaces", ())])
    _print_warnings(found, invocation, console)
    if invocation.is_table and look:
        said = "No guest agent has answered. " if trial["result"] == "unconfirmed" else ""
        console.print_paragraphs([f"{said}Look at its screen: {look}"])
    return 0


def describe_interface(tried: dict[str, Any]) -> str:
    """Say what a trial boot has shown about an interface."""
    missing = ", ".join(each for each in tried["expected"] if each not in tried["answered"])
    text = _INTERFACE_RESULTS[tried["result"]].format(answered=", ".join(tried["answered"]))
    if tried["answered"]:
        text += " Its SSH port is open." if tried["has_ssh"] else " Its SSH port is not open."
    if missing and tried["result"] not in ("disconnected", "untested"):
        text += f" No answer came from {missing}."
    return f"Interface {tried['number']}: {text}"


def full_name(found: dict[str, Any]) -> str:
    """Return the name by which commands find an import."""
    return str(found["name"]) if found["project"] == "default" else f"{found['project']}/{found['name']}"


def _is_on_host(source: str) -> bool:
    return "://" in source and not source.startswith(("http://", "https://"))


def ask(invocation: Invocation, url: str, client: Client, console: Console) -> None:
    """Ask for the host key and the password as `node install` does. The node says what is wrong with an address."""
    try:
        parts = urlsplit(url.strip())
        host = {"address": parts.hostname, "port": parts.port or 22, "user": parts.username or "root"}
    except ValueError:
        return
    if parts.hostname:
        asked = Invocation(
            {**invocation.command, "path": "/v1/installations"}, invocation.values | host, invocation.options
        )
        node_installation.ask(asked, client, console)
        invocation.values |= {name: value for name, value in asked.values.items() if name not in host}


def with_companions(sources: list[str]) -> list[str]:
    """Return the files, followed by those that they name. These are taken only from the same directory."""
    files = [source if "://" in source else os.path.normpath(os.path.expanduser(source)) for source in sources]
    for file in files:
        if "://" in file or file == "-":
            continue
        try:
            names = _referenced_names(file)
        except OSError as error:
            raise usage_error(f"cannot read {file}: {error.strerror}") from error
        for path in (os.path.join(os.path.dirname(file), name) for name in names if "/" not in name):
            if path not in files and os.path.isfile(path) and not os.path.islink(path):
                files.append(path)
    return files


def _referenced_names(file: str) -> list[str]:
    stem, ending = os.path.splitext(os.path.basename(file))
    pattern = _REFERENCES.get(ending.lower())
    if os.path.getsize(file) > _MAX_DESCRIPTOR_BYTES or pattern is None:
        return []
    with open(file, "rb") as opened:
        data = opened.read()
    if data.startswith(b"KDMV"):  # it has its data in itself, whatever it was called when it was made
        return []
    content = data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8", "replace")
    names = [html.unescape(name).removeprefix("./") for _, name in pattern.findall(content)]
    # A hidden file, such as ~/.netrc, is never a disk.
    names = [name for name in (*names, *map(unquote, names)) if not name.startswith(".")]
    return [*names, f"{stem}.mf"] if ending.lower() == ".ovf" else names


def _link(path: str, name: str, upload: str, client: Client) -> str:
    """Let the node read a file where it is. Returns the ID of the upload, or nothing if the file has to be sent."""
    if path == "-":
        return ""
    try:
        file = os.stat(path)
        body = {"name": name, "upload": upload, "path": os.path.realpath(path), "inode": f"{file.st_dev}:{file.st_ino}"}
        return str(client.send("POST", "/v1/import-links", body, "").value["upload"])
    except OSError, UnicodeError, CliError:  # the upload reports what concerns it, too
        return ""


def _upload(files: list[str], client: Client, console: Console, *, may_link: bool) -> str:
    for path in files:
        if os.path.isfile(path) and not os.path.getsize(path):
            raise CliError("Invalid", "body-empty", f"{path} is empty", hint="copy or export it again")
    upload = ""
    for path in files:
        name = os.path.basename(unquote(urlsplit(path).path) if "://" in path else path) or "disk"
        name = os.fsencode(name).decode(errors="replace")
        if may_link and (linked := _link(path, name, upload, client)):
            upload = linked
            continue
        console.print_message(f"uploading {name}")
        try:
            with transfers.open_with_progress(path, console) as file:
                route = with_query("/v1/import-uploads", {"name": name, "upload": upload or None})
                upload = client.upload("POST", route, file, "").value["upload"]
        except OSError as error:
            raise usage_error(f"cannot read {path}: {error.strerror}") from error
    return upload


def _offer_upload(invocation: Invocation, console: Console) -> None:
    if upload := invocation.values.get("upload"):
        console.print_message(f"The node keeps the files for two hours. In place of their names: --upload {upload}")


def _preview(invocation: Invocation, client: Client, console: Console) -> int:
    preview = client.send("POST", "/v1/import-previews", invocation.parameters, "").value
    shown = _only(
        [name for name in preview if name not in ("remarks", "refused", "kept", "summary")], preview, invocation
    )
    if invocation.is_table:
        kept = dict(preview.get("kept", {}))  # a node of 0.3.0 has none
        kept.pop("links", None)  # the remarks have them
        kept["disk_serials"] = [f"{disk}={serial}" for disk, serial in kept.get("disk_serials", ())]
        shown |= {name: value for name, value in (kept.pop("limits", {}) | kept).items() if value}
    if console.has_reader(invocation) and shown.pop("installs_drivers"):
        for name in ("disk_bus", "nic_model"):
            if shown[name] != "virtio":
                shown[name] = f"virtio if its drivers can be installed, otherwise {shown[name]}"
    console.print_result(shown, invocation)
    _print_remarks(preview, invocation, console)
    new_vms.note_preview(invocation, client, console, preview)
    if preview["refused"]:
        raise error_from_response(409, preview["refused"])
    _offer_upload(invocation, console)
    return 0


def _follow(invocation: Invocation, started: dict[str, Any], client: Client, console: Console) -> dict[str, Any]:
    """Return the import when it has ended or stopped. Its operation continues while it waits."""
    path = f"/v1/imports/{started['vm']}"

    def has_stopped() -> bool:
        try:
            found = client.get(path).value
            return found["state"] in ("waiting", "paused") and (found.get("trial") or {}).get("result") != "running"
        except CliError:  # the agent restarts; the wait for the operation has a limit for that
            return False

    if not invocation.options._no_wait:
        progress = ProgressPrinter(console.stderr, console.stderr_is_tty)
        try:
            wait_for_operation(
                client, started["operation"], progress, timeout_s=invocation.options._timeout, until=has_stopped
            )
        except KeyboardInterrupt:
            console.print_message(f"the import continues: {console.prog} vm import show {started['vm']}")
            raise
    return dict(client.get(path).value)


def _conclude(invocation: Invocation, found: dict[str, Any], client: Client, console: Console) -> int:
    name = full_name(found)
    hint = {
        "waiting": f"shut the source down, and run: {console.prog} vm import finish {name}",
        "paused": f"remove the cause, and run: {console.prog} vm import resume {name}",
        "done": f"leave the source off, and run: {console.prog} vm start {name}",
    }.get(found["state"], f"{console.prog} vm import show {name}")
    if problem := found["problem"]:
        if problem["code"] == NEEDS_CREDENTIALS:
            hint = f"{console.prog} vm import resume {name} --private-key FILE, or --password-file FILE"
        raise error_from_response(409, problem | {"hint": hint})
    remote.print_answer(
        _only(["name", "id", "node", "state", "copied_bytes"], found, invocation), invocation, None, console
    )
    _print_remarks(found, invocation, console)
    if invocation.is_table:
        console.print_paragraphs(new_vms.current_notes(client, found["id"]))
        if found.get("expected_pause_s"):
            console.print_message(f"Expected pause: {pause_text([found])}.")
        console.print_message(f"Next: {hint}")
    return 0


def pause_text(imports: list[dict[str, Any]]) -> str:
    """Say how long the last passes of waiting imports should take, one after the other."""
    if not all(each["expected_pause_s"] for each in imports):
        return "unknown (the whole copy)" if imports[0]["platform"] == "esxi" else "unknown"
    seconds = sum(each["expected_pause_s"] for each in imports)
    bound = "up to" if any(each["pause_basis"] == "first-pass" for each in imports) else "about"
    drivers = " + drivers" if any(each["installs_drivers"] for each in imports) else ""
    return f"{bound} {f'{seconds} s' if seconds < 120 else f'{-(-seconds // 60)} min'}{drivers}"


def _only(shown: list[str], value: dict[str, Any], invocation: Invocation) -> dict[str, Any]:
    return {name: value[name] for name in shown} if invocation.is_table else value


def _print_remarks(value: dict[str, Any], invocation: Invocation, console: Console) -> None:
    console.stdout.flush()
    for remark in value["remarks"] if invocation.is_table else ():
        console.print_message(f"Note: {remark['says']}.")
    _print_warnings(value, invocation, console)


def _print_warnings(value: dict[str, Any], invocation: Invocation, console: Console) -> None:
    console.stdout.flush()
    for warning in value.get("warnings", ()) if invocation.is_table else ():  # previews and older nodes have none
        console.print_message(f"Warning: {warning}")
