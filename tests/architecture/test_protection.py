"""Failover asks ``features/replication/protection`` about a VM, so that it works with any kind of fence."""

import re
from pathlib import Path

FEATURES = Path(__file__).parents[2] / "girginosvm/features"
PACKAGES = ("ha", "replication/protection", "replication/firmware", "replication/liveness", "replication/reserve")
KNOWS_DRBD = re.compile(r"replication\.replica\b|host\.replicas\b|/dev/drbd|(FROM|JOIN) replica(_\w+)?\b|\"replica\"")
# A whole package is named by its folder.
ABOUT_DRBD = {
    "ha/drill/plan.py": "When are the copies compared?",
    "ha/drill/prediction.py": "Which VMs depend on their other copy?",
    "ha/drill/proof_service.py": "Can the copies be compared?",
    "ha/drill/reconciler.py": "It compares the copies.",
    "ha/drill/trial_boot.py": "It boots from snapshots of a copy.",
    "ha/failover/commands.py": "They create, delete, promote and connect copies.",
    "ha/failover/failed_starts.py": "The wait for the other copy after a boot is not a failure.",
    "ha/failover/handlers.py": "It creates the secret of DRBD's connection.",
    "ha/failover/policy_commands.py": "When are copies replaced?",
    "ha/failover/queries.py": "When are copies replaced?",
    "ha/planned_move/losses.py": "Has DRBD detached the VM's own copy?",
    "ha/reprotection": "It replaces copies.",
    "ha/shared_standby/service.py": "A standby node without a copy is stored in the tables of the copies.",
    "replication/protection/fences.py": "It lists the fences.",
    "replication/protection/service.py": "The protection is stored in the tables of the copies.",
}


def test_only_what_is_about_copies_knows_drbd():
    """Released schema changes and old versions of commands stay as they are."""
    files = (file for package in PACKAGES for file in (FEATURES / package).rglob("*.py"))
    knowing = [
        file.relative_to(FEATURES)
        for file in files
        if not file.name.endswith(("schema.py", "legacy.py")) and KNOWS_DRBD.search(file.read_text(encoding="utf-8"))
    ]
    assert {str(file.parent if str(file.parent) in ABOUT_DRBD else file) for file in knowing} == ABOUT_DRBD.keys()
