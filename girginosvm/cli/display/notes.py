"""What a user has to know after a command, beyond the fields of its result."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.parsing.units import GIB, MIB, format_size

# The time that suits bonds with LACP.
_LACP_DEAD_AFTER_MS: Final = 5000
# The answers of these commands have the field `warnings`, which is printed on stderr.
_WITH_WARNINGS: Final = (
    "membership join",
    "witness add",
    "vm set",
    "vm start",
    "vm import show",
    "vm rebuild",
    "vm snapshot revert",
    "vm backup restore",
    "vm order set",
    "vm order show",
    "quota default set",
    # Only if they store data of an encrypted VM in clear text:
    *("vm clone", "vm migrate", "vm disk move", "vm disk add", "vm disk attach", "vm hibernate", "vm snapshot create"),
    *("vm export", "image create", "ha prepare"),
)
_WITH_SUMMARY: Final = ("vm adopt", "vm backup restore", "vm clone", "vm create", "vm placement")
_DESTINATION_FAULTS: Final = {
    "unreachable": "does not answer",
    "refused": "refuses access",
    "unwritable": "refuses changes",
    "full": "is full",
}
_QUOTA_SIZES: Final = (("memory_mb", "memory", MIB), ("disk_gb", "disk space", GIB))


def without_needless_fields(command: str, result: Any) -> Any:
    """Return a result without the fields that a table leaves out: warnings, and an order's `repeat` if it is false."""
    if isinstance(result, dict) and "duration_warnings" in result:  # they were printed before the request
        result = {name: item for name, item in result.items() if not name.startswith("duration_warnings")}
    if command in _WITH_SUMMARY and isinstance(result, dict):  # a note has its sentence
        left_out = ("summary", "backup_choices", "backed_up_summaries", "own_disk_summaries")
        result = {name: item for name, item in result.items() if name not in left_out}
    if command == "access grant" and isinstance(result, dict):  # a note has them
        return {name: item for name, item in result.items() if name not in ("reach", "reaches")}
    if not isinstance(result, dict) or command not in (*_WITH_WARNINGS, "vm order rm"):
        return result
    hidden = ("warnings", "warnings_said") if command == "vm import show" else ("warnings",)
    return {name: item for name, item in result.items() if name not in hidden and (name != "repeat" or item)}


def selection_line(selection: str, count: int, filter_text: str = "") -> str:
    """Return the sentence that says which VMs a list, batch, rule or policy selects, and how many these are."""
    filtered = f", filtered by {filter_text}" if filter_text else ""
    return f"Selected: {selection}{filtered} ({count} {'VM' if count == 1 else 'VMs'} now)."


def request_notes(command: str, values: dict[str, Any]) -> list[str]:
    """Return the paragraphs that follow a result because of what was asked for."""
    if command in ("quota set", "quota default set", "customer quota"):  # a number may have been given without a unit
        sizes = [(what, values[name] * unit) for name, what, unit in _QUOTA_SIZES if values.get(name)]
        sentences = [f"The limit for {what} is now {format_size(size)}." for what, size in sizes]
        return [" ".join(sentences)] if sentences else []
    if command == "backup policy set" and values.get("time_zone") and not values.get("schedule_zone"):
        return ["--time-zone applies only to the retention. To open the window in local time, add --schedule-zone."]
    if command in ("storage pool add", "storage pool set") and values.get("trust_abort"):
        return [
            "Warning: a fence does not reset the LUN. If the array does not wait for all writes of the fenced host, "
            "a late write can damage a disk, and no test can rule that out. To take it back: "
            f"girginosvm storage pool set {values.get('pool') or values['name']} --no-trust-abort"
        ]
    if command == "project set" and "customer" in values:
        return [
            "If the project has left a customer, that customer can still log in to the guests until you rebuild them: "
            "girginosvm vm rebuild VM",
            "In that case, with strict contracts, the project's VMs have lost their external IDs. Without strict "
            "contracts, the former customer's services can still manage these VMs. To link a VM to the right "
            "service: girginosvm vm set VM --external-id ID",
        ]
    return []


def result_warnings(command: str, result: Any) -> list[str]:
    """Return the paragraphs that follow a result on stderr in every format, since it would mislead without them."""
    if command == "alert list" and result.get("outdated"):
        return [
            "Warning: this node has no leader, so this list is outdated. Without a quorum no alert starts or ends. "
            "To see why: girginosvm status --quorum"
        ]
    if command in ("backup site status", *_WITH_WARNINGS) and isinstance(result, dict):
        return [f"Warning: {warning}" for warning in result.get("warnings", ())]
    if command == "node upgrade status":
        return left_out_lines(result)
    if command == "node packages":
        return _package_warnings(result.get("hosts", [])) + _held_packages(result.get("packages", []))
    if command == "backup site list":
        return [f"Warning: {site['problem']}" for site in result.get("items", ()) if site.get("problem")]
    return []


def _destination_warning(row: dict[str, Any]) -> str:
    """Return what a row of destinations, VMs or backups says about a destination that fails, or an empty text."""
    if row.get("destination_problem"):
        return f"Warning: {row['destination_problem']}."
    if row.get("destination_fault") and "destination" in row:
        fault = _DESTINATION_FAULTS.get(row["destination_fault"], "fails")
        return f"Warning: destination {row['destination']} {fault}, so its backups cannot be restored now."
    if not row.get("failing_since") or "name" not in row:
        return ""
    fault, nodes = _DESTINATION_FAULTS.get(row.get("state", ""), "fails"), ", ".join(row.get("failing_only_on", ()))
    since, reason = f"{row['failing_since'][:16].replace('T', ' ')} UTC", row.get("problem") or ""
    reason = reason and f": {reason.partition(': ')[2] or reason}"
    return f"Warning: destination {row['name']} {fault}{nodes and f' on {nodes}'}, since {since}{reason}"


def describe_left_out(entry: dict[str, Any]) -> str:
    """Return a line about packages that a host leaves out of an upgrade."""
    return f"left out: {', '.join(entry['names'])} ({entry['why']})"


def left_out_lines(run: dict[str, Any]) -> list[str]:
    """Return what the hosts of a run have left out."""
    hosts = run.get("hosts", ())
    return [f"{host['name']}: {describe_left_out(entry)}" for host in hosts for entry in host.get("left_out", ())]


def _package_warnings(hosts: list[dict[str, Any]]) -> list[str]:
    lines = [f"Warning: {host['node']}: {host['problem']}" for host in hosts if host["problem"]]
    if any(host["state"] in ("unchecked", "needs-reboot") and not host["checked_at"] for host in hosts):
        lines.append("Not all hosts have looked for newer packages yet: girginosvm node upgrade --check")
    return lines


def _held_packages(packages: list[dict[str, Any]]) -> list[str]:
    held = [f"{package['name']} ({', '.join(package['nodes'])})" for package in packages if package.get("held")]
    return [f"No run upgrades these held packages until you use apt-mark unhold: {', '.join(held)}"] if held else []


_DELETIONS: Final = {
    "refused": "The server has refused to destroy a test file.",
    "locked": "Warning: only object lock has prevented the deletion of a test file. The access key may delete "
    "versions, so it can destroy all data whose lock has expired, even data that new backups still need. Deny the "
    "key the permission s3:DeleteObjectVersion.",
    "allowed": "Warning: the server has destroyed a test file. The credentials of the cluster can delete the backups.",
    "unknown": "Warning: it is not proven that the server refuses a deletion.",
}


def result_notes(command: str, result: Any) -> list[str]:
    """Return the paragraphs that follow the result of a command on stderr."""
    if command in ("backup destination list", "backup status", "vm backup list") and isinstance(result, dict):
        return list(dict.fromkeys(filter(None, map(_destination_warning, result.get("items", ())))))
    if not isinstance(result, dict):
        return []
    if command == "access grant" and result.get("reach"):
        return _reach_notes(result)
    if command == "ha arm" and "dead_after_ms" in result:
        return _arm_notes(result)
    if command == "membership remove" and (moved := ", ".join(result.get("moved", ()))):
        return [
            f"These VMs on shared pools are on other nodes now, and off: {moved}. To start one: girginosvm vm start VM"
        ]
    if command == "ha what-if" and result.get("quorum") and not result.get("spare_vote"):
        return [
            "Afterwards the cluster would have no spare vote: one more failure would end the quorum, so no VM "
            "would be protected "
            "until enough voting nodes are online again."
        ]
    if command == "storage pool show" and (shared := result.get("shared")) and shared.get("failover_problem"):
        return [f"Warning: {shared['failover_problem']}"]
    if command == "storage pool show" and result.get("failover_ms"):
        return [
            "A VM can start before it gets its network. To see both times with your settings: "
            "girginosvm ha what-if NODE"
        ]
    if command.startswith("update "):
        return _update_notes(command, result)
    if command in ("alert channel add", "alert channel set", "alert channel test"):
        return _channel_notes(result)
    if command == "backup run":
        return ["This backup has no disks of VMs. To back up a VM: girginosvm vm backup run VM"]
    if command == "backup report show" and not result.get("sent_to"):
        return [
            "No alert channel gets this report. To send it each day: "
            "girginosvm alert channel set CHANNEL --backup-report TIME"
        ]
    if command == "backup report set" and not result.get("next_at"):
        return ["The report is no longer sent to this channel."]
    if command == "vm backup list" and (
        others := [row["id"] for row in result.get("items", ()) if row.get("other_line")]
    ):
        return [f"These backups may have the data of a rehearsal (--fields id,line): {', '.join(others[:10])}"]
    if command == "cluster restored":
        return _restore_notes(result)
    if command.startswith("backup destination ") and "nodes" in result:
        return _destination_notes(command, result)
    if command == "vm backup verify" and result.get("restore_test") == "unconfirmed":
        return [
            "The backup was restored and started, but no guest agent confirms that it has booted. Look at its screen: "
            f"girginosvm vm backup show --screenshot {result['backup']} > boot.png"
        ]
    if command == "vm unsuspend" and result.get("suspended"):
        return [
            "The VM stays suspended, because its customer is. To end that: girginosvm customer suspend --undo CUSTOMER"
        ]
    if command == "user totp enable":
        return [
            "Enter the secret in an authenticator app. The second factor is off until you confirm it: "
            f"girginosvm user totp enable --confirm --user {result['email']} --code CODE"
        ]
    if command == "backup key rotate" and result.get("state") == "waiting":
        return ["Backups use the former key until you confirm the new one. Save it now: girginosvm backup key show"]
    if command == "backup key rotate":
        return ["New backups use the new key. Keep the older one too. Now save the new one: girginosvm backup key show"]
    if command == "backup key show" and not result.get("confirmed"):
        return ["Keep this key outside the cluster. Then type it from your copy: girginosvm backup key confirm"]
    return []


def _reach_notes(result: dict[str, Any]) -> list[str]:
    """Say what the team of a project can use, after its first grant."""
    project, reaches = result["project"], sorted(result["reaches"].items())
    usable = "; ".join(f"{kind}s {', '.join(names)}" for kind, names in reaches if names) or "nothing yet"
    notes = [f"The team of {project} can use {usable}."]
    if result["reach"] == "all":
        return [
            *notes,
            "Warning: the team can also use the networks of your own VMs. To limit teams to what is offered to them: "
            "girginosvm cluster safeguard set team-offers --enabled",
        ]
    if lacking := [kind for kind, names in reaches if kind in ("image", "network", "pool") and not names]:
        options = " ".join(f"--{kind} NAME" for kind in lacking)
        notes.append(f"Before the team can create a VM, run: girginosvm offer create {options} --project {project}")
    return notes


def _update_notes(command: str, result: dict[str, Any]) -> list[str]:
    if command == "update check" and not result.get("mirror"):
        return [
            "No mirror of releases is set, so there was no check for a newer release. To set one: girginosvm "
            "update mirror set URL",
            "To update from a file: girginosvm update apply --file BUNDLE",
        ]
    if command == "update check":
        release = result.get("available")
        return [f"To install {release}: girginosvm update apply" if release else "The mirror has no newer release."]
    if result.get("state") == "installed" and result.get("can_roll_back"):
        otherwise = "" if result.get("hold") else ", or for 24 hours"
        return [
            f"New features wait for `girginosvm update confirm`{otherwise}. Until then, `girginosvm update "
            f"rollback` returns to {result['from_release']} and loses nothing."
        ]
    if command == "update status" and result.get("code"):
        return ["Correct the cause and run `girginosvm update resume`, or run `update rollback` or `update abandon`."]
    return []


def _channel_notes(result: dict[str, Any]) -> list[str]:
    if "sent_by" in result:
        away = ", ".join(result["not_asked"])
        return [f"Warning: these voting nodes are unreachable, and were not tested: {away}"] if away else []
    secret = (
        ["Give the signing secret to the receiver now. It is not shown again."] if "signing_secret" in result else []
    )
    return [*secret, f"To see whether it works: girginosvm alert channel test {result['name']}"]


def _destination_notes(command: str, result: dict[str, Any]) -> list[str]:
    notes = []
    if failed := ", ".join(node["node"] for node in result["nodes"] if not node["ok"]):
        notes.append(
            f"Warning: the destination was stored, but these nodes cannot use it: {failed}. Correct that, then run: "
            f"girginosvm backup destination test {result['name']}"
        )
    if result.get("own_disk"):
        notes.append(
            "Warning: this directory is on the node's own disk. Its backups are lost with the node, and other nodes "
            "cannot restore from it."
        )
    if deletion := result.get("deletion"):
        notes.append(f"{_DELETIONS[deletion]} {result['deletion_problem']}".strip())
    if result.get("read_only") and command == "backup destination add":
        notes.append("To read the backups of another cluster, add its key: girginosvm backup key add --key-file FILE")
    elif not result.get("key_confirmed") and not (result.get("read_only") and command == "backup destination test"):
        notes.append("No backup can be restored without the recovery key. Save it now: girginosvm backup key show")
    return notes


def _restore_notes(result: dict[str, Any]) -> list[str]:
    if "state" not in result:
        left_off = "Some VMs stay off until you start them; girginosvm cluster restored says why."
        return [*([left_off] if result["vms_left_off"] else []), "To switch automatic failover on: girginosvm ha arm"]
    if result["state"] != "unconfirmed":
        return []
    join = "Let each absent host join with its VMs; girginosvm cluster token create shows the command."
    scan = (
        "A destination may have newer backups of the missing VMs. Find them before you restore one: "
        "girginosvm vm backup scan DESTINATION. Then restore them: girginosvm vm backup restore --all"
    )
    disks = "shared pools still have the disks of some VMs, with all writes: girginosvm vm backup restore --all"
    claims = [
        f"The storage pool {name} is not claimed, so the disks in it cannot be used yet. Before you restore VMs, let "
        f"each former host join or switch it off, then: girginosvm storage pool claim {name}"
        for name in result.get("unclaimed_pools", ())
    ]
    other = (
        "Some VMs have newer backups from another line of this cluster's history, such as a rehearsal: girginosvm "
        "explain backup-other-line"
    )
    return [
        *([other] if any(vm.get("other_line") for vm in result.get("missing", ())) else []),
        *([join] if result["absent_nodes"] and not result.get("rehearsal") else []),
        *claims,
        *([scan] if result["vms_missing"] else []),
        *([disks] if any(vm.get("found") == "disks" for vm in result.get("missing", ())) else []),
        "Schedules and backup policies are paused. Check the lists, then: girginosvm cluster restored --confirm",
    ]


def _arm_notes(result: dict[str, Any]) -> list[str]:
    if not result["dead_after_ms"]:
        return [
            f"Fast failover is off: the VMs of a failed host start after {result['stale_after_s']} s, and their guests "
            "then have to boot. Switch it on with --dead-after 800ms."
        ]
    silence = f"{result['dead_after_ms'] / 1000:g} s"
    gap = f"A network outage looks like a failed host: if a host is cut off for {silence}, its VMs are restarted."
    if result["dead_after_ms"] < _LACP_DEAD_AFTER_MS:
        gap += (
            " A bond with LACP can take 3 s to switch to another link; with such bonds, use --dead-after 5s or "
            "--dead-after off."
        )
    network_s = max(result["lease_wait_ms"], result["dead_after_ms"]) / 1000
    return [
        f"A host counts as failed after {silence} of silence. Its VMs then start on their standby nodes, get their "
        f"network {network_s:g} s after the failure or later, and their guests have to boot.",
        gap,
    ]
