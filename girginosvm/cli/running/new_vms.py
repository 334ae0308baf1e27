"""Says what a new VM gets, and makes a new pool the default. `steps` names these functions."""

from __future__ import annotations

import contextlib
from typing import Any, Final

from girginosvm.cli.client import Client, new_idempotency_key
from girginosvm.cli.commands import Invocation
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import CliError, error_from_response

Answer = dict[str, Any]
# The options of `vm create` that the preview of the placement takes.
_PREVIEWED: Final = """image plan memory_mb disk_gb pool firmware secure_boot tpm cpu_model network firewall protect
project node location tags anti_affinity anti_affinity_soft""".split()  # noqa: SIM905


def summary_notes(summary: Answer | None, vm: str = "") -> list[str]:
    """Return the sentence about a VM, and how to open a closed firewall. ``vm`` is empty before the VM exists."""
    if not summary:  # an agent of an older release has none
        return []
    if summary["accepts_connections"]:
        return [summary["says"]]
    advice = f"To allow SSH: girginosvm fw set {vm} --preset ssh-only" if vm else "To allow SSH: --firewall ssh-only"
    return [summary["says"], advice]


def current_notes(client: Client, vm_id: str) -> list[str]:
    """Return these notes for a VM as it is now. They are left out if the user may not read the VM."""
    with contextlib.suppress(CliError):
        summary = client.get(f"/v1/vms/{vm_id}/summary").value
        if summary["accepts_connections"]:
            return summary_notes(summary)
        vm = client.get(f"/v1/vms/{vm_id}").value
        return summary_notes(summary, vm["name"] if vm["project"] == "default" else f"{vm['project']}/{vm['name']}")
    return []


def note_summary(invocation: Invocation, client: Client, console: Console, answer: Answer) -> None:
    """Print the sentence about the VM of an answer. It is asked for again, since the work may have moved the VM."""
    if invocation.is_table and answer.get("vm"):
        console.print_paragraphs(current_notes(client, answer["vm"]))


def note_preview(invocation: Invocation, client: Client, console: Console, answer: Answer) -> None:
    """Print the sentence of a preview."""
    if invocation.is_table and answer.get("node"):
        console.print_paragraphs(summary_notes(answer.get("summary")))


def preview_sentence(invocation: Invocation, preview: Answer) -> str:
    """Return the sentence of the preview of a restore."""
    return str(preview["summary"]["says"]) if invocation.is_table and preview.get("summary") else ""


def preview_creation(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Carry out `vm create --dry-run`. Raises CliError if no node can take the VM, or if it has no network."""
    if not invocation.options._dry_run:
        return None
    query = {name: value for name, value in invocation.parameters.items() if name in _PREVIEWED}
    preview = client.get("/v1/placement", query | {"tags": ",".join(query.get("tags", ())) or None}).value
    if not preview["node"]:
        reasons = "; ".join(f"{reason['node']} {reason['text']}".strip() for reason in preview["reasons"])
        raise error_from_response(409, {"code": preview["code"], "detail": f"no node can take the VM: {reasons}"})
    if "summary" in preview and not preview["summary"]["networks"]:
        detail = "no network was given, and there is no default network"
        raise error_from_response(404, {"code": "network-missing", "detail": detail, "hint": "add --network NAME"})
    return _print_dry_run(preview.get("summary") or {"says": f"On {preview['node']}."}, invocation, console)


def preview_clone(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Carry out `vm clone --dry-run`."""
    if not invocation.options._dry_run:
        return None
    query = {name: invocation.values.get(name) for name in ("node", "pool")} | {"clone": True}
    summary = client.get(invocation.fill_path("/v1/vms/{vm}/summary"), query).value
    return _print_dry_run(
        summary | {"accepts_connections": True} if invocation.is_table else summary, invocation, console
    )


def _print_dry_run(summary: Answer, invocation: Invocation, console: Console) -> int:
    if invocation.is_table:
        for line in summary_notes({"accepts_connections": True} | summary):
            console.print_line(line)
    else:
        console.print_result(summary, invocation)
    console.print_message("dry run: nothing was changed")
    return 0


def offer_pool_as_default(invocation: Invocation, client: Client, console: Console, answer: Answer) -> None:
    """Make a new pool the default after `--default`. Otherwise say how to do that, for a shared pool."""
    values = invocation.values
    if invocation.options._default:
        client.send("POST", "/v1/vm-defaults", {"pool": answer["pool"]}, new_idempotency_key())
        console.print_paragraphs([f"{values['name']} is now the default pool of new VMs."])
    elif invocation.is_table and (values.get("nfs") or values.get("ceph_pool")):
        command = f"girginosvm vm defaults set --pool {values['name']} --protection on"
        console.print_paragraphs([f"To put new VMs into this pool, and protect them: {command}"])
