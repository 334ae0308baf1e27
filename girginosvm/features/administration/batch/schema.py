"""The table of the results of batches.

Triggers end the operation of a batch with that of its last VM, whichever command ends that one. ``batch_restore`` has
the restores of all VMs in which those from ``position`` on have not begun.
``batch_step`` has what the plan of such a restore has decided for each VM.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE batch_result (
  batch TEXT NOT NULL, n INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, operation TEXT NOT NULL,
  node TEXT NOT NULL, state TEXT NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, refusal TEXT NOT NULL,
  finished_at_ms INTEGER, PRIMARY KEY (batch, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX batch_result_operation ON batch_result (operation);
CREATE INDEX batch_result_state ON batch_result (batch, state);
CREATE TRIGGER batch_vm_ended AFTER UPDATE OF state ON operation WHEN new.noun = 'vm' BEGIN
  UPDATE batch_result SET state = new.state, problem_code = new.problem_code, problem = new.problem,
    finished_at_ms = new.finished_at_ms WHERE operation = new.id;
END;
CREATE TRIGGER batch_ended AFTER UPDATE OF state ON batch_result
WHEN NOT EXISTS (SELECT 1 FROM batch_result WHERE batch = new.batch AND state = 'running') BEGIN
  UPDATE operation SET (state, step, problem_code, problem) = (
    SELECT iif(failed, 'failed', 'done'), iif(failed, 'failed', 'done'), iif(failed, 'batch-failed', ''),
      iif(failed, failed || ' of ' || total || ' VMs failed', '')
    FROM (SELECT sum(state = 'failed') AS failed, count(*) AS total FROM batch_result WHERE batch = new.batch)
  ), finished_at_ms = new.finished_at_ms WHERE id = new.batch AND state = 'running';
END;
CREATE TRIGGER batch_deleted AFTER DELETE ON operation WHEN old.noun = 'batch' BEGIN
  DELETE FROM batch_result WHERE batch = old.id;
END;
""",
        level=2,
    ),
    SchemaChange(
        2,
        """
CREATE TABLE batch_restore (
  batch TEXT PRIMARY KEY, position INTEGER NOT NULL, options TEXT NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(
        3,
        """
CREATE TABLE batch_step (
  batch TEXT NOT NULL, n INTEGER NOT NULL, step TEXT NOT NULL, PRIMARY KEY (batch, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER batch_restore_ended AFTER DELETE ON batch_restore BEGIN
  DELETE FROM batch_step WHERE batch = old.batch;
END;
""",
        level=5,
    ),
)
