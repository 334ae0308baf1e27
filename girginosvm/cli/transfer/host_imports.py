"""`vm import-host`: shows the VMs of a host, and follows their imports until all have ended or need the user."""

from __future__ import annotations

import math
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import quote

from girginosvm.cli import remote
from girginosvm.cli.client import Client, new_idempotency_key
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import RESTARTING_FAMILIES, STILL_RUNNING, CliError, error_from_response, usage_error
from girginosvm.cli.transfer.imports import NEEDS_CREDENTIALS, ask, pause_text

Row = dict[str, Any]
_POLL_S: Final = 1.0
_MAX_OUTAGE_S: Final = 60.0
_AT_WORK: Final = ("copying", "converting")
_SHOWN: Final = ("name", "state", "node", "size_bytes")
_SIGN_IN: Final = ("source", "vms", "host_key", "password", "private_key", "passphrase")


def run(invocation: Invocation, client: Client, console: Console) -> int:
    """Carry out `scan`, `start`, `finish` or `resume`, and return the exit code."""
    verb, values = invocation.command["name"].split()[-1], invocation.values
    if verb == "start" and not (values.get("vms") or values.get("all")):
        raise usage_error("choose VMs with --vm, or give --all", f"{console.prog} vm import --scan --help")
    if verb in ("scan", "start") or values.get("host_key"):
        ask(invocation, values["source"], client, console)
    answer = remote.send(invocation, client, can_server_wait=False)[0].value
    if verb == "scan":
        rows = list(map(_scanned_row, answer["items"]))
        console.print_result({"items": rows} if invocation.is_table else answer, invocation)
        _print_notes(answer["items"], invocation, console)
        _warn(answer, console)
        return 0
    found = answer.get("items", [])
    _print_notes(found, invocation, console)
    _warn(answer, console)
    vms = answer.get("vms", [vm["vm"] for vm in found if vm["vm"]])
    return _Run(invocation, client, console, answer["host"], vms).follow([vm for vm in found if vm["problem"]])


def unfinished(invocation: Invocation, client: Client) -> Row:
    """Return the imports that `cancel` would delete."""
    from girginosvm.core.converter.addresses import host_of, parse_host  # it loads more than other commands need
    from girginosvm.core.errors import Invalid

    try:
        host = host_of(str(parse_host(invocation.values["source"])))
    except Invalid as error:
        raise usage_error(error.detail, error.hint) from None
    named = {client.get(f"/v1/imports/{quote(name, safe='')}").value["id"] for name in invocation.values.get("vms", ())}
    rows = [each for each in _imports_from(host, client) if each["state"] in (*_AT_WORK, "waiting", "paused")]
    return {"items": [{name: row[name] for name in _SHOWN} for row in rows if row["id"] in named or not named]}


def _imports_from(host: str, client: Client) -> list[Row]:
    query = {"filter": f"host={host}", "sort": "-created_at", "limit": 1000}
    return list(client.get("/v1/imports", query).value["items"])


def _scanned_row(vm: Row) -> Row:
    preview = vm["preview"] or {}
    disks, nics = preview.get("disks", []), preview.get("interfaces", [])
    return {
        "vm": vm["id"],
        "name": vm["name"],
        "state": vm["state"],
        "running": preview.get("is_running"),
        "size_bytes": sum(disk["size_bytes"] for disk in disks) or None,
        "networks": _pairs(nics, "source_network", "network"),
        "pools": _pairs(disks, "source_storage", "pool"),
        "addresses": [address for nic in nics for address in nic["addresses"]],
        "vcpu": preview.get("vcpu"),
        "memory_bytes": preview.get("memory_bytes"),
        "notes": " ".join(preview.get("kept", {}).get("notes", "").split())[:40],
    }


def _pairs(devices: list[Row], old: str, new: str) -> str:
    return ", ".join(dict.fromkeys("=".join(filter(None, (device[old], device[new]))) for device in devices))


def _warn(answer: Row, console: Console) -> None:
    """Name the pairs of the maps that have had no effect. Scripts get these lines, too, on stderr."""
    for remark in answer.get("remarks", ()):
        console.print_message(f"Warning: {remark['says']}.")


def _print_notes(vms: Sequence[Row], invocation: Invocation, console: Console) -> None:
    """Print each remark and each problem once, with all VMs that have it."""
    names: dict[tuple[str, str], list[str]] = defaultdict(list)
    for vm in vms:
        for remark in (vm.get("preview") or vm).get("remarks", ()):
            names["Note for", remark["says"]].append(vm["name"])
        if summary := (vm.get("preview") or {}).get("summary"):
            advice = "" if summary["accepts_connections"] else ". To allow SSH: girginosvm fw set VM --preset ssh-only"
            names["Settings of", summary["says"].removesuffix(".") + advice].append(vm["name"])
    for vm in (vm for vm in vms if vm["problem"]):
        names["Problem with", vm["problem"]["detail"]].append(vm["name"])
    if invocation.is_table:
        console.print_paragraphs([f"{kind} {', '.join(listed)}: {text}." for (kind, text), listed in names.items()])
        for vm in vms:
            for warning in vm.get("warnings", ()):  # it ends with a command, which must stay on one line
                console.print_message(f"Warning for {vm['name']}: {warning}")


class _Run:
    """The imports that a command was about."""

    def __init__(self, invocation: Invocation, client: Client, console: Console, host: str, vms: list[str]) -> None:
        self._invocation, self._client, self._console = invocation, client, console
        self._host, self._vms = host, vms
        self._seen: dict[str, Row] = {}
        self._old_remarks: dict[str, list[Row]] = {}

    def follow(self, refused: list[Row]) -> int:
        """Wait, print the result, and return the exit code. Raises CliError if any VM has a problem."""
        invocation, console = self._invocation, self._console
        try:
            while not self._wait():
                self._sign_in_again()
        except KeyboardInterrupt:
            console.print_message(f"the imports continue: {console.prog} vm import list")
            raise
        imports = list(self._seen.values())
        self._print(imports, refused)
        if failed := [each for each in (*imports, *refused) if each["problem"]]:
            detail = f"{len(failed)} of {len(imports) + len(refused)} VMs have a problem: "
            detail += ", ".join(each["name"] for each in failed)
            hint = self._next_step()
            if refused or self._having("failed"):
                hint = f"some VMs were not copied; remove the causes, and repeat {console.prog} vm import --from-host"
            body = {"code": failed[0]["problem"]["code"], "detail": detail, "hint": hint}
            raise error_from_response(409, body)
        if invocation.is_table:
            console.print_message(f"Next: {self._next_step()}")
        return STILL_RUNNING if self._having(*_AT_WORK) and not invocation.options._no_wait else 0

    def _having(self, *states: str) -> list[Row]:
        return [each for each in self._seen.values() if each["state"] in states]

    def _without_credentials(self) -> list[Row]:
        return [each for each in self._seen.values() if (each["problem"] or {}).get("code") == NEEDS_CREDENTIALS]

    def _wait(self) -> bool:
        """Return False as soon as a user at a terminal has to sign in again."""
        options, answered_s = self._invocation.options, time.monotonic()
        end_s = answered_s + (0 if options._no_wait else math.inf if options._timeout is None else options._timeout)
        while True:
            try:
                self._look()
            except CliError as error:
                if error.family not in RESTARTING_FAMILIES or time.monotonic() - answered_s > _MAX_OUTAGE_S:
                    raise
            else:
                if self._without_credentials() and sys.stdin.isatty() and self._console.stderr_is_tty:
                    return False
                if (answered_s := time.monotonic()) >= end_s or all(
                    each["problem"] for each in self._having(*_AT_WORK)
                ):
                    return True
            time.sleep(_POLL_S)

    def _look(self) -> None:
        found = {each["id"]: each for each in _imports_from(self._host, self._client)}
        for vm, now in ((vm, found[vm]) for vm in self._vms if vm in found):
            self._old_remarks.setdefault(vm, now["remarks"])
            if self._seen.get(vm, now)["state"] != now["state"]:
                self._console.print_message(f"{now['name']}: {now['state']}")
            if self._invocation.command["name"].endswith("finish") and not (now["is_last_pass"] or now["problem"]):
                now["problem"] = {"code": "import-source-running", "detail": "the source is not shut down"}
        found = {each["id"]: each for each in self._having("failed", "cancelled")} | found  # the list forgets these
        is_first, self._seen = not self._seen, {vm: found[vm] for vm in self._vms if vm in found}
        if is_first and (count := len(self._having(*_AT_WORK))):
            self._console.print_message(f"VMs to copy: {count}. Their progress: {self._console.prog} operation list")

    def _sign_in_again(self) -> None:
        invocation = self._invocation
        invocation.values["host_key"] = self._without_credentials()[0]["host_key"]
        self._console.print_message("A node has been restarted, and needs the credentials of the source again.")
        ask(invocation, self._host, self._client, self._console)
        body = {name: value for name, value in invocation.values.items() if name in _SIGN_IN}
        body["vms"] = [each["id"] for each in self._without_credentials()]
        self._client.send("POST", "/v1/import-hosts/resume", body, new_idempotency_key())

    def _print(self, imports: list[Row], refused: list[Row]) -> None:
        invocation, console = self._invocation, self._console
        if not invocation.is_table:
            console.print_result({"host": self._host, "items": imports, "refused": refused}, invocation)
            return
        rows = [
            {name: each.get(name) for name in _SHOWN}
            | {"expected_pause": pause_text([each]) if each["state"] == "waiting" else ""}
            for each in (*imports, *refused)
        ]
        console.print_result({"items": rows}, invocation)
        news = [
            each | {"remarks": [new for new in each["remarks"] if new not in self._old_remarks[each["id"]]]}
            for each in imports
        ]
        _print_notes([*news, *(each | {"preview": None} for each in refused)], invocation, console)
        if len(waiting := self._having("waiting")) > 1:
            console.print_message(f"Expected pause if all are finished together: {pause_text(waiting)}.")

    def _next_step(self) -> str:
        prog = self._console.prog
        if self._without_credentials():
            return f"{prog} vm import resume --from-host {self._host} --private-key FILE, or --password-file FILE"
        if self._having("paused"):
            return f"remove the causes, and run: {prog} vm import resume --from-host {self._host}"
        if self._having(*_AT_WORK):
            return f"{prog} vm import list"
        if self._having("waiting"):
            return f"shut the sources down, and run: {prog} vm import finish --from-host {self._host}"
        if self._having("done"):
            return f"leave the sources off, and run: {prog} vm start NAME..."
        return f"{prog} vm import --scan {self._host}"
