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
_PREVIEWED: Final = """image plan vcpu memory_mb disk_gb pool firmware secure_boot tpm cpu_model network firewall
protect project node location tags anti_affinity anti_affinity_soft""".split()  # noqa: SIM905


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


def prepare_creation(invocation: Invocation, client: Client, console: Console) -> int | None:
    """Check `--backup-policy` before the VM is created, and carry out `vm create --dry-run`."""
    policy = invocation.options._backup_policy
    choice = _choose_backups(invocation, client, policy) if policy else None
    if choice and choice["tag"]:
        invocation.values["tags"] = [*invocation.values.get("tags", ()), choice["tag"]]
    invocation.options._joins_policy = joins = bool(choice and not choice["tag"])
    if joins:  # a user who may not change the policy is refused now, and not after the creation
        client.send("POST", "/v1/backup-policy-previews", {"name": policy}, "")
    if not invocation.options._dry_run:
        return None
    preview = _preview(invocation, client, name=invocation.values["name"])
    if choice and joins:
        summaries = preview["own_disk_summaries" if choice["own_disk"] else "backed_up_summaries"]
        summary = summaries.get(choice["schedule"], preview["summary"])
        preview["summary"] = summary | {"backup_policies": [*summary["backup_policies"], policy]}
    return _show_creation(preview, invocation, console)


def add_to_policy(invocation: Invocation, client: Client, console: Console, answer: Answer) -> Answer:
    """Add the new VM to the policy of `--backup-policy`, unless that selects the VM already."""
    if not invocation.options._joins_policy:
        return answer
    policy, vm = invocation.options._backup_policy, answer["vm"]
    try:
        client.send("POST", "/v1/backup-policies", {"name": policy, "add_vms": [vm]}, new_idempotency_key())
    except CliError as error:
        error.detail = f"the VM was created, but could not be added to backup policy {policy}: {error.detail}"
        raise
    return answer | {"summary": client.get(f"/v1/vms/{vm}/summary").value} if "summary" in answer else answer


def _preview(invocation: Invocation, client: Client, *, name: str | None = None) -> Answer:
    query = {field: value for field, value in invocation.parameters.items() if field in _PREVIEWED}
    query |= {"name": name, "tags": ",".join(query.get("tags", ())) or None}
    return dict(client.get("/v1/placement", query).value)


def _choose_backups(invocation: Invocation, client: Client, policy: str) -> Answer | None:
    """Return how a policy can select the new VM, or None if it does so anyway. Raises CliError if it cannot."""
    preview = _preview(invocation, client)
    selecting, choices = preview["summary"]["backup_policies"], {c["policy"]: c for c in preview["backup_choices"]}
    if policy in selecting or policy in choices:
        return choices.get(policy)
    names = ", ".join(sorted([*selecting, *choices]))
    hint = f"name one of these: {names}" if names else "to create one: girginosvm backup policy set --help"
    problem = {"code": "backup-policy-missing", "detail": f"there is no enabled backup policy {policy}", "hint": hint}
    raise error_from_response(404, problem)


def _show_creation(preview: Answer, invocation: Invocation, console: Console) -> int:
    """Print the result of a dry run. Raises CliError if no node can take the VM, or if it has no network."""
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
    elif invocation.is_table and (values.get("nfs") or values.get("ceph_pool") or values.get("lun")):
        command = f"girginosvm vm defaults set --pool {values['name']} --protection on"
        console.print_paragraphs([f"To put new VMs into this pool, and protect them: {command}"])
