"""The table of the commands that have steps of their own, such as a runner, a preparation or a question.

A step is named as ``module:function``, below ``girginosvm.cli``, and is imported only when its command runs.
So the modules that serve all commands import no module of a single command.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import Any, Final, Literal

# Step        Arguments                             Result
# prepare     invocation, client, console           whether to continue; False ends the command with exit code 0
# run         invocation, client, console           the exit code, or None to run the command in the usual way
# preview     invocation, client                    what a destructive command would affect
# include     invocation, preview                   sets the options that a yes to the question for one object implies
# refuse      invocation, preview                   raises the error with which the server would refuse the command
# describe    invocation, preview                   lines that are shown in place of the fields of a preview
# warn        invocation, preview                   a text that is shown below a preview
# question    invocation, previews                  a question that needs no preview
# follow_up   invocation, client, console, answer   the answer, after further requests; the operation may still run
# complete    invocation, client, console, answer   the answer with what the server has left out
# show        invocation, client, console, answer   prints a table's answer in place of its fields
# add_notes   invocation, client, console, answer   prints what belongs below the answer
Step = Literal[
    "prepare",
    "run",
    "preview",
    "include",
    "refuse",
    "describe",
    "warn",
    "question",
    "follow_up",
    "complete",
    "show",
    "add_notes",
]
Steps = dict[Step, str]


def _each(group: str, verbs: str, steps: Steps) -> dict[str, Steps]:
    return {f"{group} {verb}": steps for verb in verbs.split()}


_HOST_RUN: Final[Steps] = {"run": "rolling.host_run:run"}
_IMPORT: Final[Steps] = {"run": "transfer.imports:run"}
_SCREENSHOT: Final[Steps] = {"show": "running.views:screenshot"}
_NETWORK: Final[Steps] = {"add_notes": "running.views:network_warnings"}
_NEW_VM: Final[Steps] = {"add_notes": "running.new_vms:note_summary"}
_ONLY_EMPTY: Final[Steps] = {"refuse": "running.questions:refuse_contents"}

# The keys are the released names.
STEPS: Final[dict[str, Steps]] = {
    "alert rule set": {"complete": "running.changes:with_rule_settings"},
    "backup policy set": {
        "prepare": "display.policy_change:prepare",
        "complete": "running.changes:with_policy_settings",
        "add_notes": "running.changes:note_default_match",
    },
    "backup scan": {"complete": "running.changes:with_scan_counts"},
    "checklist dismiss": {"add_notes": "running.changes:note_absent_line"},
    "cluster restored": {"run": "running.runners:list_restored"},
    **_each("cluster selftest", "run show report", {"run": "diagnostics.cluster_selftest:run"}),
    "customer rm": _ONLY_EMPTY,
    "dcim rack rm": _ONLY_EMPTY,
    "dcim site rm": _ONLY_EMPTY,
    "doctor": {"add_notes": "running.views:manual_start"},
    "event list": {"run": "running.runners:follow_if_asked"},
    "event verify": {"add_notes": "running.views:verified_events"},
    "export download": {"run": "transfer.exports:download"},
    "ha explain": {"complete": "running.views:without_outdated_facts"},
    "ha screenshot": _SCREENSHOT,
    "ha status": {"prepare": "running.views:with_all_vms", "add_notes": "running.views:worst_outages"},
    "ha summary": {"complete": "running.views:plain_ha_summary"},
    "image rm": {"refuse": "running.questions:refuse_used_image", "question": "running.questions:delete_image"},
    "membership status": {"add_notes": "running.views:incident_and_checklist"},
    "membership token create": {"complete": "running.changes:with_shown_join_command"},
    **_each("net", "show test", _NETWORK),
    **_each("net pool", "add import", _NETWORK),
    **_each("node", "upgrade reboot poweroff", _HOST_RUN),
    **_each("node interface", "set delete", _HOST_RUN),
    "node downtime": {"show": "running.views:downtime"},
    "node evacuation": {"add_notes": "running.views:evacuation"},
    "node install": {"run": "running.runners:install_node"},
    "node list": {"complete": "running.views:with_load"},
    "node log": {"show": "running.views:host_log"},
    "node network": _NETWORK,
    "node recover": {"prepare": "recovery:prepare", "run": "recovery:recover_nodes"},
    "node upgrade output": {"show": "running.views:upgrade_output"},
    "node upgrade resume": _HOST_RUN,
    "project rm": _ONLY_EMPTY,
    "rdns zone": {"show": "running.views:zone_file"},
    "restore": {"prepare": "restore:prepare"},
    "storage disk delete": {"question": "running.questions:delete_disk"},
    "storage disk forget": {"question": "running.questions:forget_disk"},
    "storage lun list": {"add_notes": "display.luns:note_missing_nodes"},
    "storage pool add": {"prepare": "display.pool_disks:prepare", "add_notes": "running.new_vms:offer_pool_as_default"},
    "storage pool check": {"complete": "display.luns:readable_report"},
    "storage pool claim": {"warn": "display.luns:warn_of_claim"},
    "storage pool extend": {"prepare": "display.pool_disks:prepare"},
    "storage pool fence": {
        "preview": "display.luns:preview_fence",
        "describe": "display.luns:describe_fence",
        "add_notes": "display.luns:note_sentence",
    },
    "storage pool rm": {"prepare": "display.pool_disks:prepare_deletion", "add_notes": "display.luns:note_sentence"},
    "storage pool unlock": {"add_notes": "display.luns:note_sentence"},
    **_each("update", "apply rollback resume", {"run": "rolling.update:run"}),
    "vm backup files": {"run": "backup_files:run"},
    "vm backup restore": {
        "prepare": "running.questions:ask_only_to_replace",
        "preview": "running.questions:restore",
        "warn": "running.new_vms:preview_sentence",
        **_NEW_VM,
    },
    "vm backup restore-all": {"run": "running.runners:restore_all"},
    "vm backup screenshot": _SCREENSHOT,
    "vm backup verify": {"complete": "running.changes:with_restore_test"},
    "vm adopt": _NEW_VM,
    "vm clone": {"run": "running.new_vms:preview_clone", **_NEW_VM, "complete": "running.changes:with_target_name"},
    "vm cloud-init get": {"show": "running.views:user_data"},
    "vm exec": {"run": "running.guest_command:run"},
    "vm console": {"run": "running.runners:open_console"},
    "vm convert": {"describe": "running.questions:describe_conversion", **_NEW_VM},
    "vm create": {
        "prepare": "running.changes:check_size_of_plan",
        "run": "running.new_vms:prepare_creation",
        "follow_up": "running.new_vms:add_to_policy",
        **_NEW_VM,
    },
    "vm delete": {
        "include": "running.questions:include_power_off",
        "refuse": "running.questions:refuse_vm_deletion",
        "describe": "running.questions:describe_vm_deletion",
        "question": "running.questions:delete_vm",
        "add_notes": "running.changes:note_kept_disks",
    },
    "vm disk rm": {"warn": "running.questions:warn_of_snapshots"},
    "vm export": {"run": "running.runners:export_if_asked"},
    "vm import": _IMPORT,
    **_each("vm import", "finish resume try", _IMPORT),
    "vm import screenshot": _SCREENSHOT,
    **_each("vm import-host", "scan start finish resume", {"run": "transfer.host_imports:run"}),
    "vm import-host cancel": {"preview": "transfer.host_imports:unfinished"},
    "vm list": {"add_notes": "running.views:waiting_changes"},
    "vm migrate": {"complete": "running.changes:with_target_name"},
    "vm placement": {"add_notes": "running.new_vms:note_preview"},
    "vm recover": {"prepare": "recovery:prepare"},
    "vm set": {"complete": "running.changes:with_new_name"},
    "vm show": {"complete": "running.views:with_safety"},
    "vm snapshot revert": {"refuse": "running.questions:refuse_foreign_snapshot"},
    "vm suspend": {"prepare": "running.questions:ask_before_suspension"},
    "vm top": {"add_notes": "running.views:unreachable_nodes"},
}


def find_step(command: str, step: Step) -> Callable[..., Any] | None:
    """Import and return the function for one step of a command, or None if the command has no such step."""
    module, _, function = STEPS.get(command, {}).get(step, "").partition(":")
    return getattr(import_module(f"girginosvm.cli.{module}"), function) if function else None
