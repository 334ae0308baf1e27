"""Features ask ``features/shared/activity.py`` what a VM is doing, so that they all get the same answer."""

import re
from pathlib import Path

FEATURES = Path(__file__).parents[2] / "girginosvm/features"
OWN_QUESTION = re.compile(r"SELECT (1|vm|count\(\*\)) FROM (vm_task|vm_migration|backup_run)\b")
# These ask about a detail of the work, or go through it.
OTHER_QUESTIONS = {
    "replication/shared_disks/recorder.py": "Is a guest arriving on this node?",
    "access/grant/decision.py": "To which VM does the running backup with this ID belong?",
    "backup/check/service.py": "Does a backup write to this destination?",
    "backup/policy/commands.py": "Which backups has this policy requested?",
    "backup/policy/plan.py": "Has this policy requested a backup?",
    "backup/vm_backup/records.py": "Has a backup this ID?",
    "replication/protection/service.py": "Does a guest move to another node?",
    "replication/replica/step_executor.py": "Is this node the target of the migration?",
    "replication/replica/readiness.py": "Was this migration cancelled?",
    "storage/pool/local_pools.py": "Does a migration create files on another node?",
    "vm/migration/automatic/plan.py": "How many migrations use this node?",
    "vm/migration/evacuation_status.py": "Which VMs move from or to this node?",
    "vm/migration/holdings.py": "Which rows does a join copy?",
    "vm/migration/node_removal.py": "Which migrations does the removal of a node cancel?",
    "vm/vm/on_host/load_desired.py": "Which migrations from this node are copying?",
}


def test_no_feature_has_its_own_idea_of_a_busy_vm():
    asking = {
        str(file.relative_to(FEATURES))
        for file in FEATURES.rglob("*.py")
        if not file.name.endswith(("schema.py", "legacy.py")) and OWN_QUESTION.search(file.read_text(encoding="utf-8"))
    }
    assert asking == OTHER_QUESTIONS.keys()
