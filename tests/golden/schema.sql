CREATE TABLE access_grant (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, holder TEXT NOT NULL, project TEXT NOT NULL,
  role TEXT NOT NULL, granted_by TEXT NOT NULL, granted_at_ms INTEGER NOT NULL, UNIQUE (holder, project)
) STRICT, WITHOUT ROWID;
CREATE INDEX access_grant_project ON access_grant (project);
CREATE TABLE alert (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, rule TEXT NOT NULL, object TEXT NOT NULL,
  resource TEXT NOT NULL, object_name TEXT NOT NULL, node TEXT NOT NULL, severity TEXT NOT NULL, message TEXT NOT NULL,
  advice TEXT NOT NULL, since_ms INTEGER NOT NULL, seen_ms INTEGER NOT NULL, started_ms INTEGER NOT NULL,
  cleared_ms INTEGER NOT NULL, ended_ms INTEGER NOT NULL, repeats INTEGER NOT NULL, is_hidden INTEGER NOT NULL,
  is_announced INTEGER NOT NULL, acknowledged_by TEXT NOT NULL, acknowledged_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX alert_ended ON alert (ended_ms, id);
CREATE INDEX alert_object ON alert (rule, object, ended_ms);
CREATE UNIQUE INDEX alert_open ON alert (rule, object) WHERE ended_ms = 0;
CREATE TABLE alert_channel (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  settings TEXT NOT NULL, secrets TEXT NOT NULL, revision INTEGER NOT NULL, created_at_ms INTEGER NOT NULL,
  notice_position INTEGER NOT NULL, event_index INTEGER NOT NULL, event_number INTEGER NOT NULL,
  delivered_at_ms INTEGER NOT NULL DEFAULT 0, failing_since_ms INTEGER NOT NULL DEFAULT 0,
  error TEXT NOT NULL DEFAULT '', error_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE alert_delivery (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, channel TEXT NOT NULL, topic TEXT NOT NULL,
  title TEXT NOT NULL, state TEXT NOT NULL, created_at_ms INTEGER NOT NULL, next_ms INTEGER NOT NULL,
  ended_at_ms INTEGER NOT NULL DEFAULT 0, attempts INTEGER NOT NULL DEFAULT 0, is_refused INTEGER NOT NULL DEFAULT 0,
  settled TEXT NOT NULL DEFAULT '', error TEXT NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
CREATE INDEX alert_delivery_channel ON alert_delivery (channel, topic, created_index);
CREATE TABLE alert_delivery_content (id TEXT PRIMARY KEY, content TEXT NOT NULL) STRICT;
CREATE TABLE alert_limit (name TEXT PRIMARY KEY, threshold INTEGER, tag TEXT) STRICT, WITHOUT ROWID;
CREATE TABLE alert_log (
  one INTEGER PRIMARY KEY CHECK (one = 1), position INTEGER NOT NULL, changed_index INTEGER NOT NULL
) STRICT;
CREATE TABLE alert_notice (
  position INTEGER PRIMARY KEY, alert TEXT NOT NULL, kind TEXT NOT NULL, rule TEXT NOT NULL, severity TEXT NOT NULL,
  resource TEXT NOT NULL, object TEXT NOT NULL, object_name TEXT NOT NULL, message TEXT NOT NULL, advice TEXT NOT NULL,
  since_ms INTEGER NOT NULL, at_ms INTEGER NOT NULL
, cleared_ms INTEGER NOT NULL DEFAULT 0) STRICT;
CREATE TABLE alert_rule (
  name TEXT PRIMARY KEY, enabled INTEGER, delay_ms INTEGER, severity TEXT
) STRICT, WITHOUT ROWID;
CREATE TABLE alert_silence (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, rule TEXT NOT NULL, object TEXT NOT NULL, node TEXT NOT NULL,
  object_name TEXT NOT NULL, until_ms INTEGER NOT NULL, created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  reason TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE announcement (
  vm TEXT PRIMARY KEY, requested INTEGER NOT NULL, done INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE api_access (vm TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE availability_change (kind TEXT NOT NULL, id TEXT NOT NULL, PRIMARY KEY (kind, id)) STRICT, WITHOUT ROWID;
CREATE TABLE availability_gap (
  node TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, reason TEXT NOT NULL,
  PRIMARY KEY (node, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX availability_gap_end ON availability_gap (until_ms);
CREATE TABLE availability_interval (
  vm TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, customer TEXT NOT NULL, node TEXT NOT NULL,
  reason TEXT NOT NULL, is_starting INTEGER NOT NULL, stop_reason TEXT NOT NULL, PRIMARY KEY (vm, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX availability_interval_customer ON availability_interval (customer, until_ms);
CREATE INDEX availability_interval_end ON availability_interval (until_ms);
CREATE TABLE backfill (step TEXT PRIMARY KEY, last_key TEXT NOT NULL, is_done INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE backup_attempt (
  policy TEXT NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL, at_ms INTEGER NOT NULL, count INTEGER NOT NULL,
  operation TEXT NOT NULL, PRIMARY KEY (policy, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_attempt_node ON backup_attempt (node);
CREATE INDEX backup_attempt_vm ON backup_attempt (vm);
CREATE TABLE backup_check (
  operation TEXT PRIMARY KEY, created_index INTEGER NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL,
  place TEXT NOT NULL, node TEXT NOT NULL, backup TEXT NOT NULL, is_weekly INTEGER NOT NULL, part INTEGER NOT NULL,
  stage TEXT NOT NULL DEFAULT 'waiting', attempts INTEGER NOT NULL DEFAULT 0, UNIQUE (destination, repository, place)
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_copy (
  operation TEXT PRIMARY KEY, created_index INTEGER NOT NULL, subject TEXT NOT NULL, node TEXT NOT NULL,
  from_destination TEXT NOT NULL, destination TEXT NOT NULL, scope TEXT NOT NULL, vm TEXT NOT NULL,
  policy TEXT NOT NULL, bandwidth_bytes_s INTEGER NOT NULL, has_begun INTEGER NOT NULL DEFAULT 0,
  repository TEXT NOT NULL DEFAULT '', copied INTEGER NOT NULL DEFAULT 0, sequence INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_copy_node ON backup_copy (node, created_index);
CREATE INDEX backup_copy_repository ON backup_copy (repository);
CREATE INDEX backup_copy_vm ON backup_copy (vm);
CREATE TABLE backup_full_read (backup TEXT PRIMARY KEY, reason TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE backup_key (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, sealed_text TEXT NOT NULL, is_current INTEGER NOT NULL,
  origin TEXT NOT NULL, created_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX backup_key_current ON backup_key (is_current) WHERE is_current;
CREATE TABLE backup_key_hold (key TEXT PRIMARY KEY, until_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE backup_key_rule (confirm_first INTEGER PRIMARY KEY CHECK (confirm_first = 1)) STRICT;
CREATE TABLE backup_place (
  id TEXT PRIMARY KEY, original TEXT NOT NULL, first_index INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER backup_roster_deleted AFTER DELETE ON backup_policy BEGIN
  DELETE FROM backup_roster WHERE policy = old.name;
  DELETE FROM backup_roster_vm WHERE policy = old.name;
END;
CREATE TABLE backup_policy (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, destination TEXT NOT NULL, settings TEXT NOT NULL,
  next_ms INTEGER NOT NULL, opened_ms INTEGER NOT NULL DEFAULT 0, ends_ms INTEGER NOT NULL DEFAULT 0,
  expected_ms INTEGER NOT NULL DEFAULT 0, result TEXT NOT NULL DEFAULT ''
, deleted_before_ms INTEGER NOT NULL DEFAULT 0, inherited_index INTEGER NOT NULL DEFAULT 0) STRICT;
CREATE TABLE backup_report (
  channel TEXT PRIMARY KEY, minute INTEGER NOT NULL, next_ms INTEGER NOT NULL, reported_ms INTEGER NOT NULL
, zone TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE TABLE backup_roster (policy TEXT PRIMARY KEY, since_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE backup_roster_vm (
  policy TEXT NOT NULL, vm TEXT NOT NULL, since_ms INTEGER NOT NULL, PRIMARY KEY (policy, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_roster_of_vm ON backup_roster_vm (vm);
CREATE TRIGGER usage_backup_run_added AFTER INSERT ON backup_run WHEN new.policy = '' BEGIN
  INSERT INTO usage_change VALUES ('backup', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_backup_run_deleted AFTER DELETE ON backup_run WHEN old.policy = '' BEGIN
  INSERT INTO usage_change VALUES ('backup', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER wished_run_ended AFTER DELETE ON backup_run BEGIN
  DELETE FROM backup_wish WHERE backup = old.id AND NOT (verify AND EXISTS (SELECT 1 FROM vm_backup WHERE id = old.id));
END;
CREATE TABLE backup_run (
  vm TEXT PRIMARY KEY, id TEXT NOT NULL, created_index INTEGER NOT NULL, node TEXT NOT NULL, destination TEXT NOT NULL,
  policy TEXT NOT NULL, bandwidth_bytes_s INTEGER NOT NULL, deadline_ms INTEGER NOT NULL, operation TEXT NOT NULL,
  attempts INTEGER NOT NULL DEFAULT 0, started_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_run_node ON backup_run (node);
CREATE TABLE backup_scan (
  destination TEXT PRIMARY KEY, created_index INTEGER NOT NULL, node TEXT NOT NULL, operation TEXT NOT NULL,
  added INTEGER NOT NULL DEFAULT 0, removed INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_use (
  backup TEXT NOT NULL, operation TEXT NOT NULL, PRIMARY KEY (backup, operation)
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_wish (
  backup TEXT PRIMARY KEY, verify INTEGER NOT NULL, is_full INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE balance_move (
  number INTEGER PRIMARY KEY, source TEXT NOT NULL, target TEXT NOT NULL, details TEXT NOT NULL,
  is_automatic INTEGER NOT NULL, actor TEXT NOT NULL, state TEXT NOT NULL, why TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE INDEX balance_move_state ON balance_move (state, at_ms);
CREATE TABLE balance_policy (
  one INTEGER PRIMARY KEY CHECK (one = 1), is_automatic INTEGER NOT NULL, hours TEXT NOT NULL, time_zone TEXT NOT NULL,
  minutes INTEGER NOT NULL, places_by_load INTEGER NOT NULL
) STRICT;
CREATE TABLE balance_vm (
  vm TEXT NOT NULL, move INTEGER NOT NULL, operation TEXT NOT NULL, PRIMARY KEY (vm, move)
) STRICT, WITHOUT ROWID;
CREATE INDEX balance_vm_move ON balance_vm (move);
CREATE TRIGGER batch_restore_ended AFTER DELETE ON batch_restore BEGIN
  DELETE FROM batch_step WHERE batch = old.batch;
END;
CREATE TABLE batch_restore (
  batch TEXT PRIMARY KEY, position INTEGER NOT NULL, options TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER batch_ended AFTER UPDATE OF state ON batch_result
WHEN NOT EXISTS (SELECT 1 FROM batch_result WHERE batch = new.batch AND state = 'running') BEGIN
  UPDATE operation SET (state, step, problem_code, problem) = (
    SELECT iif(failed, 'failed', 'done'), iif(failed, 'failed', 'done'), iif(failed, 'batch-failed', ''),
      iif(failed, failed || ' of ' || total || ' VMs failed', '')
    FROM (SELECT sum(state = 'failed') AS failed, count(*) AS total FROM batch_result WHERE batch = new.batch)
  ), finished_at_ms = new.finished_at_ms WHERE id = new.batch AND state = 'running';
END;
CREATE TABLE batch_result (
  batch TEXT NOT NULL, n INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, operation TEXT NOT NULL,
  node TEXT NOT NULL, state TEXT NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, refusal TEXT NOT NULL,
  finished_at_ms INTEGER, PRIMARY KEY (batch, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX batch_result_operation ON batch_result (operation);
CREATE INDEX batch_result_state ON batch_result (batch, state);
CREATE TABLE batch_step (
  batch TEXT NOT NULL, n INTEGER NOT NULL, step TEXT NOT NULL, PRIMARY KEY (batch, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE ca (
  generation INTEGER PRIMARY KEY, certificate TEXT NOT NULL, sealed_key TEXT NOT NULL, sealed_cluster_key TEXT NOT NULL,
  phase TEXT NOT NULL CHECK (phase IN ('offered', 'used', 'old')), born_index INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE cable (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, a_device TEXT NOT NULL, a_port TEXT NOT NULL,
  b_device TEXT NOT NULL, b_port TEXT NOT NULL, label TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX cable_a ON cable (a_device);
CREATE INDEX cable_b ON cable (b_device);
CREATE TABLE center (
  node TEXT PRIMARY KEY, created_index INTEGER NOT NULL, bind TEXT NOT NULL, public_url TEXT NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE center_acme (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, email TEXT NOT NULL, directory TEXT NOT NULL,
  sealed_key TEXT NOT NULL, order_number INTEGER NOT NULL, order_node TEXT NOT NULL, failures INTEGER NOT NULL,
  retry_at_ms INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE TRIGGER archive_purge_failed AFTER UPDATE OF state ON center_backup WHEN new.state = 'ready' BEGIN
  DELETE FROM center_backup WHERE id = new.id AND EXISTS (SELECT 1 FROM deleted_backup WHERE id = new.id);
END;
CREATE TRIGGER archive_purged AFTER DELETE ON center_backup WHEN old.state = 'deleting' BEGIN
  DELETE FROM deleted_backup WHERE id = old.id;
END;
CREATE TABLE center_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, cluster TEXT NOT NULL,
  destination TEXT NOT NULL, node TEXT NOT NULL, policy TEXT NOT NULL, keep INTEGER NOT NULL, daily INTEGER NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('running', 'ready', 'deleting')), operation TEXT NOT NULL,
  taken_at_ms INTEGER NOT NULL, size_bytes INTEGER NOT NULL, release TEXT NOT NULL, key TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX center_backup_name ON center_backup (name);
CREATE INDEX center_backup_node ON center_backup (node, state);
CREATE TABLE center_certificate (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, source TEXT NOT NULL, chain TEXT NOT NULL,
  sealed_key TEXT NOT NULL, names TEXT NOT NULL, issuer TEXT NOT NULL, fingerprint TEXT NOT NULL,
  valid_from_ms INTEGER NOT NULL, valid_until_ms INTEGER NOT NULL, warning TEXT NOT NULL, reminded INTEGER NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE center_challenge (
  token TEXT PRIMARY KEY, answer TEXT NOT NULL, order_number INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE center_challenge_found (
  node TEXT PRIMARY KEY, order_number INTEGER NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE center_found (
  node TEXT PRIMARY KEY, bind TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE ceph_host (
  pool TEXT NOT NULL, node TEXT NOT NULL, part TEXT NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE ceph_redundancy (
  pool TEXT PRIMARY KEY, failed_checks TEXT NOT NULL, asked_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE checklist_dismissal (
  line TEXT PRIMARY KEY, dismissed_by TEXT NOT NULL, at_ms INTEGER NOT NULL, reason TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE chosen_standby (vm TEXT PRIMARY KEY, standby TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER passthrough_clone_begun AFTER INSERT ON clone_target BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = new.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_clone_ended AFTER DELETE ON clone_target BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = old.vm ON CONFLICT DO NOTHING;
END;
CREATE TABLE clone_target (
  vm TEXT PRIMARY KEY, target TEXT NOT NULL, pool TEXT NOT NULL, starts INTEGER NOT NULL, operation TEXT NOT NULL,
  generation INTEGER NOT NULL, migration TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE cluster_key (
  one INTEGER PRIMARY KEY CHECK (one = 1), mark TEXT NOT NULL
) STRICT;
CREATE TRIGGER availability_center_restored AFTER INSERT ON cluster_restore BEGIN
  INSERT INTO availability_gap VALUES ('', new.restored_at_ms, new.backup_at_ms, 'restore') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_restore_confirmed AFTER UPDATE OF confirmed_at_ms ON cluster_restore WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', vm FROM expected_vm WHERE state = 'missing' ON CONFLICT DO NOTHING;
END;
CREATE TABLE cluster_restore (
  one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL, created_index INTEGER NOT NULL, backup TEXT NOT NULL,
  backup_at_ms INTEGER NOT NULL, restored_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL,
  first_minor INTEGER NOT NULL
) STRICT;
CREATE TABLE comparison (
  one INTEGER PRIMARY KEY CHECK (one = 1), log_index INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE comparison_content (digest TEXT PRIMARY KEY, tables TEXT NOT NULL) STRICT;
CREATE TABLE comparison_report (
  log_index INTEGER NOT NULL, member TEXT NOT NULL, at_ms INTEGER NOT NULL, digest TEXT NOT NULL,
  PRIMARY KEY (log_index, member)
) STRICT, WITHOUT ROWID;
CREATE TABLE connection_reset (vm TEXT PRIMARY KEY, revision INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE copy_debt (
  vm TEXT NOT NULL, policy TEXT NOT NULL, destination TEXT NOT NULL, has_failed INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (vm, policy)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER customer_end_unsuspended AFTER UPDATE OF suspended_at_ms ON customer WHEN new.suspended_at_ms = 0 BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = new.id ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_customer_added AFTER INSERT ON customer BEGIN
  INSERT INTO vm_list_change VALUES ('customer', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_customer_changed AFTER UPDATE OF id, name ON customer BEGIN
  INSERT INTO vm_list_change VALUES ('customer', old.id, old.name) ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('customer', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_customer_deleted AFTER DELETE ON customer BEGIN
  INSERT INTO vm_list_change VALUES ('customer', old.id, old.name) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_customer_changed AFTER UPDATE OF suspended_at_ms ON customer BEGIN
  INSERT INTO suspension_check SELECT vm.id FROM project p JOIN vm ON vm.project = p.name WHERE p.customer = new.id
    ON CONFLICT DO NOTHING;
END;
CREATE TABLE customer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, email TEXT NOT NULL,
  external_id TEXT NOT NULL DEFAULT '', notes TEXT NOT NULL DEFAULT '', self_service INTEGER NOT NULL DEFAULT 0,
  require_second_factor INTEGER NOT NULL DEFAULT 0, suspended_at_ms INTEGER NOT NULL DEFAULT 0,
  suspension_reason TEXT NOT NULL DEFAULT '', created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX customer_external_id ON customer (external_id) WHERE external_id <> '';
CREATE INDEX customer_order ON customer (created_index, id);
CREATE TRIGGER customer_end_begun AFTER INSERT ON customer_end BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE customer = new.customer AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER customer_end_withdrawn AFTER DELETE ON customer_end BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE customer = old.customer AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
CREATE TABLE customer_end (
  customer TEXT PRIMARY KEY, created_index INTEGER NOT NULL, includes_protected INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE customer_end_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE default_quota (
  resource TEXT PRIMARY KEY, maximum INTEGER NOT NULL, one INTEGER NOT NULL DEFAULT 1
) STRICT, WITHOUT ROWID;
CREATE TRIGGER deleted_place_forgotten AFTER DELETE ON deleted_backup BEGIN
  DELETE FROM backup_place WHERE id = old.id AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE id = old.id);
END;
CREATE TRIGGER deleted_vm_lost_deleted_backup AFTER DELETE ON deleted_backup BEGIN DELETE FROM deleted_vm WHERE vm = old.vm AND NOT was_suspended
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = old.vm)
  AND NOT EXISTS (SELECT 1 FROM deleted_backup WHERE vm = old.vm); END;
CREATE TABLE deleted_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL, vm TEXT NOT NULL,
  project_id TEXT NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL, key TEXT NOT NULL,
  taken_at_ms INTEGER NOT NULL, deleted_at_ms INTEGER NOT NULL, deleted_by TEXT NOT NULL, purge_at_ms INTEGER NOT NULL,
  is_inherited INTEGER NOT NULL DEFAULT 0, location TEXT NOT NULL, listed_row TEXT NOT NULL
) STRICT;
CREATE INDEX deleted_backup_order ON deleted_backup (created_index, id);
CREATE INDEX deleted_backup_purge ON deleted_backup (purge_at_ms, id) WHERE purge_at_ms > 0;
CREATE INDEX deleted_backup_repository ON deleted_backup (destination, repository);
CREATE INDEX deleted_backup_time ON deleted_backup (deleted_at_ms, id);
CREATE INDEX deleted_backup_vm ON deleted_backup (vm, taken_at_ms);
CREATE TABLE deleted_vm (
  vm TEXT PRIMARY KEY, last_index INTEGER NOT NULL, name TEXT NOT NULL, project TEXT NOT NULL,
  was_suspended INTEGER NOT NULL, options TEXT NOT NULL, firewall TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE deletion_rules (
  one INTEGER PRIMARY KEY CHECK (one = 1), keep_ms INTEGER NOT NULL, former_keep_ms INTEGER NOT NULL,
  former_until_ms INTEGER NOT NULL, admin_only INTEGER NOT NULL, has_begun INTEGER NOT NULL
) STRICT;
CREATE TRIGGER checked_destination_changed AFTER UPDATE OF settings, secrets ON destination
WHEN new.settings <> old.settings OR new.secrets <> old.secrets BEGIN
  UPDATE repository_schedule SET due_at_ms = 0 WHERE destination = new.id AND failed;
  UPDATE backup_check SET attempts = 0 WHERE destination = new.id;
END;
CREATE TRIGGER first_destination_added AFTER INSERT ON destination BEGIN
  UPDATE deletion_rules SET has_begun = 1 WHERE NOT has_begun;
END;
CREATE TABLE destination (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  settings TEXT NOT NULL, secrets TEXT NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE destination_contact (
  destination TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL, problem TEXT NOT NULL,
  since_ms INTEGER NOT NULL, since_index INTEGER NOT NULL, tried_ms INTEGER NOT NULL, tried_index INTEGER NOT NULL,
  answered_ms INTEGER NOT NULL, PRIMARY KEY (destination, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE destination_deletion (
  destination TEXT PRIMARY KEY, result TEXT NOT NULL, tested_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE destination_space (
  destination TEXT NOT NULL, node TEXT NOT NULL, used_bytes INTEGER NOT NULL, free_bytes INTEGER,
  measured_at_ms INTEGER NOT NULL, PRIMARY KEY (destination, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE device (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, rack TEXT NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL,
  kind TEXT NOT NULL, unit INTEGER NOT NULL, height INTEGER NOT NULL, face TEXT NOT NULL, node TEXT NOT NULL,
  manufacturer TEXT NOT NULL, model TEXT NOT NULL, serial TEXT NOT NULL, description TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX device_key ON device (key);
CREATE INDEX device_node ON device (node);
CREATE INDEX device_rack ON device (rack);
CREATE TRIGGER passthrough_released AFTER DELETE ON device_booking BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device d WHERE EXISTS (SELECT 1 FROM vm WHERE id = d.vm AND node = old.node)
  OR EXISTS (SELECT 1 FROM replica WHERE vm = d.vm AND node = old.node) ON CONFLICT DO NOTHING;
END;
CREATE TABLE device_booking (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, n, node)
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX device_booking_address ON device_booking (node, address);
CREATE TABLE device_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TRIGGER offer_device_deleted AFTER DELETE ON device_mapping BEGIN
  DELETE FROM offer WHERE kind = 'device' AND object = old.name;
  DELETE FROM project_offer WHERE kind = 'device' AND object = old.name;
END;
CREATE TABLE device_mapping (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, hardware_id TEXT NOT NULL, network TEXT NOT NULL,
  places TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE device_use (
  id TEXT PRIMARY KEY, customer TEXT NOT NULL, project TEXT NOT NULL, devices INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER disk_change_booked AFTER INSERT ON disk_change BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER disk_change_released AFTER DELETE ON disk_change BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER usage_disk_change_added AFTER INSERT ON disk_change WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_disk_change_changed AFTER UPDATE OF step ON disk_change WHEN new.step <> old.step BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_disk_change_deleted AFTER DELETE ON disk_change WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE disk_change (
  vm TEXT NOT NULL, node TEXT NOT NULL, minor INTEGER NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL,
  step TEXT NOT NULL, volume INTEGER NOT NULL, pool TEXT NOT NULL, backing TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  booked_bytes INTEGER NOT NULL, image TEXT NOT NULL, keeps INTEGER NOT NULL, problem_code TEXT NOT NULL,
  problem TEXT NOT NULL, PRIMARY KEY (vm, node, minor)
) STRICT, WITHOUT ROWID;
CREATE TABLE disk_client (
  vm TEXT NOT NULL, pool TEXT NOT NULL, address TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL,
  has_ended INTEGER NOT NULL DEFAULT 0, generation INTEGER NOT NULL DEFAULT 0, since_ms INTEGER NOT NULL,
  problem TEXT NOT NULL DEFAULT '', PRIMARY KEY (vm, pool, address)
) STRICT, WITHOUT ROWID;
CREATE INDEX disk_client_address ON disk_client (pool, address);
CREATE INDEX disk_client_node ON disk_client (node);
CREATE INDEX disk_client_state ON disk_client (state, pool);
CREATE TRIGGER disk_kept_booked AFTER INSERT ON disk_kept BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER disk_kept_freed AFTER DELETE ON disk_kept BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER disk_origin_forgotten AFTER DELETE ON disk_kept BEGIN
  DELETE FROM disk_origin WHERE disk = old.id;
END;
CREATE TRIGGER recovered_disk_deleted AFTER DELETE ON disk_kept BEGIN
  DELETE FROM recovered_disk WHERE id = old.id;
END;
CREATE TRIGGER usage_disk_kept_added AFTER INSERT ON disk_kept WHEN true BEGIN
  INSERT INTO usage_change VALUES ('disk', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_disk_kept_changed AFTER UPDATE OF project, size_bytes, deleting ON disk_kept WHEN new.project <> old.project OR new.size_bytes <> old.size_bytes OR new.deleting <> old.deleting BEGIN
  INSERT INTO usage_change VALUES ('disk', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_disk_kept_deleted AFTER DELETE ON disk_kept WHEN true BEGIN
  INSERT INTO usage_change VALUES ('disk', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TABLE disk_kept (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, path TEXT NOT NULL, pool TEXT NOT NULL,
  node TEXT NOT NULL, size_bytes INTEGER NOT NULL, image TEXT NOT NULL, vm_name TEXT NOT NULL, at_ms INTEGER NOT NULL, deleting INTEGER NOT NULL DEFAULT 0, project TEXT NOT NULL DEFAULT '', purge_at_ms INTEGER NOT NULL DEFAULT 0,
  UNIQUE (path, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX disk_kept_expiring ON disk_kept (node, purge_at_ms) WHERE purge_at_ms > 0;
CREATE INDEX disk_kept_image ON disk_kept (image);
CREATE INDEX disk_kept_pool ON disk_kept (pool, node);
CREATE INDEX disk_kept_project ON disk_kept (project);
CREATE INDEX disk_kept_vm_name ON disk_kept (vm_name, id);
CREATE TABLE disk_origin (disk TEXT PRIMARY KEY, external_id TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE doctor_finding (
  node TEXT NOT NULL, name TEXT NOT NULL, code TEXT NOT NULL, message TEXT NOT NULL, advice TEXT NOT NULL,
  since_ms INTEGER NOT NULL, PRIMARY KEY (node, name, code)
) STRICT, WITHOUT ROWID;
CREATE TABLE drill_result (
  vm TEXT NOT NULL, depth TEXT NOT NULL, ended_at_ms INTEGER NOT NULL, passed_at_ms INTEGER NOT NULL DEFAULT 0,
  failed_at_ms INTEGER NOT NULL DEFAULT 0, problem TEXT NOT NULL DEFAULT '', PRIMARY KEY (vm, depth)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER drill_ended_at_home AFTER DELETE ON drill_run WHEN old.moved_index > 0 BEGIN
  DELETE FROM vm_home WHERE vm = old.vm AND node = (SELECT node FROM vm WHERE id = old.vm)
    AND NOT EXISTS (SELECT 1 FROM vm_migration WHERE vm = old.vm);
END;
CREATE TABLE drill_run (
  vm TEXT NOT NULL, depth TEXT NOT NULL, created_index INTEGER NOT NULL, at_ms INTEGER NOT NULL, home TEXT NOT NULL,
  standby TEXT NOT NULL, moved_index INTEGER NOT NULL, PRIMARY KEY (vm, depth)
) STRICT, WITHOUT ROWID;
CREATE TABLE encryption (
  id INTEGER PRIMARY KEY CHECK (id = 1), phase TEXT NOT NULL CHECK (phase IN ('off', 'testing', 'on')),
  generation INTEGER NOT NULL, deadline_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE encryption_node (
  node TEXT PRIMARY KEY, cluster_key TEXT NOT NULL, replication_key TEXT NOT NULL, generation INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE ended_import (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, project_name TEXT NOT NULL,
  node_name TEXT NOT NULL, task TEXT NOT NULL, created_at_ms INTEGER NOT NULL, ended_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE enforced_group (
  customer TEXT NOT NULL, name TEXT NOT NULL, applies INTEGER NOT NULL, PRIMARY KEY (customer, name)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER event_owner_added AFTER INSERT ON event
WHEN new.noun = 'vm-backup' OR new.kind IN ('access.granted', 'access.revoked') BEGIN
  INSERT INTO event_owner SELECT new.log_index, new.n, object
    FROM (SELECT new.fields ->> iif(new.noun = 'vm-backup', 'vm', 'project') AS object) WHERE object <> '';
END;
CREATE TRIGGER event_owner_pruned AFTER DELETE ON event BEGIN
  DELETE FROM event_owner WHERE log_index = old.log_index AND n = old.n;
END;
CREATE TRIGGER owner_history_pruned AFTER DELETE ON event WHEN old.kind = 'vm.destroyed' BEGIN
  DELETE FROM vm_owner WHERE vm = old.subject_id AND NOT EXISTS (SELECT 1 FROM vm WHERE id = old.subject_id);
END;
CREATE TRIGGER owner_of_lost_vm_pruned AFTER DELETE ON event WHEN old.kind = 'vm.lost' BEGIN
  DELETE FROM vm_owner WHERE vm = old.subject_id AND NOT EXISTS (SELECT 1 FROM vm WHERE id = old.subject_id);
END;
CREATE TABLE event (
  log_index INTEGER NOT NULL, n INTEGER NOT NULL, id TEXT NOT NULL UNIQUE, at_ms INTEGER NOT NULL,
  kind TEXT NOT NULL, noun TEXT NOT NULL, subject_id TEXT NOT NULL, text TEXT NOT NULL,
  actor TEXT NOT NULL, actor_name TEXT NOT NULL, address TEXT NOT NULL, why TEXT NOT NULL, node TEXT NOT NULL,
  fields TEXT NOT NULL, chain BLOB NOT NULL, PRIMARY KEY (log_index, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX event_subject ON event (noun, subject_id, log_index, n);
CREATE TABLE event_anchor (
  one INTEGER PRIMARY KEY CHECK (one = 1), log_index INTEGER NOT NULL, n INTEGER NOT NULL, chain BLOB NOT NULL,
  events INTEGER NOT NULL
) STRICT;
CREATE TABLE event_owner (
  log_index INTEGER NOT NULL, n INTEGER NOT NULL, object TEXT NOT NULL, PRIMARY KEY (log_index, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX event_owner_object ON event_owner (object, log_index);
CREATE TRIGGER availability_expected_vm_added AFTER INSERT ON expected_vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_expected_vm_changed AFTER UPDATE OF state, was_deleted, is_held ON expected_vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_expected_vm_deleted AFTER DELETE ON expected_vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE expected_vm (
  vm TEXT PRIMARY KEY, name TEXT NOT NULL, project TEXT NOT NULL, node_name TEXT NOT NULL, generation INTEGER NOT NULL,
  vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, was_deleted INTEGER NOT NULL DEFAULT 0,
  tags TEXT NOT NULL DEFAULT '[]', notes TEXT NOT NULL DEFAULT '', external_id TEXT NOT NULL DEFAULT '',
  firewall TEXT NOT NULL DEFAULT '',
  state TEXT NOT NULL DEFAULT 'missing' CHECK (state IN ('missing', 'returned', 'restored')),
  is_new INTEGER NOT NULL DEFAULT 0, brought_generation INTEGER NOT NULL DEFAULT 0, brought_to TEXT NOT NULL DEFAULT '',
  rival TEXT NOT NULL DEFAULT '', is_held INTEGER NOT NULL DEFAULT 0, resumes INTEGER NOT NULL DEFAULT 0,
  is_used INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX expected_vm_name ON expected_vm (name, project);
CREATE TABLE external_user (
  user TEXT PRIMARY KEY, provider TEXT NOT NULL, subject TEXT NOT NULL, login TEXT NOT NULL,
  UNIQUE (provider, subject)
) STRICT, WITHOUT ROWID;
CREATE TABLE failback_vm (vm TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE firewall (
  vm TEXT PRIMARY KEY, revision INTEGER NOT NULL, policy TEXT NOT NULL, previous TEXT NOT NULL,
  expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE firewall_found (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, revision INTEGER NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE former_node (vm TEXT PRIMARY KEY, node TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_guest_probe_added AFTER INSERT ON guest_probe WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_guest_probe_changed AFTER UPDATE OF state ON guest_probe WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_guest_probe_deleted AFTER DELETE ON guest_probe WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE guest_probe (
  vm TEXT PRIMARY KEY, probe TEXT NOT NULL, state TEXT NOT NULL DEFAULT 'waiting',
  held_until_ms INTEGER NOT NULL DEFAULT 0, counted_from_ms INTEGER NOT NULL DEFAULT 0,
  unanswered_at_ms INTEGER NOT NULL DEFAULT 0, hung_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE guest_reset (
  vm TEXT NOT NULL, generation INTEGER NOT NULL, node TEXT NOT NULL, at_ms INTEGER NOT NULL,
  PRIMARY KEY (vm, generation)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_ha_decision_added AFTER INSERT ON ha_decision WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_ha_decision_changed AFTER UPDATE OF opened_at_ms ON ha_decision WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_ha_decision_deleted AFTER DELETE ON ha_decision WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE ha_decision (
  number INTEGER PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL,
  standby TEXT NOT NULL, action TEXT NOT NULL, reason TEXT NOT NULL, facts TEXT NOT NULL,
  contact_at_ms INTEGER NOT NULL, unreachable_at_ms INTEGER NOT NULL, at_ms INTEGER NOT NULL,
  promoted_at_ms INTEGER NOT NULL DEFAULT 0, running_at_ms INTEGER NOT NULL DEFAULT 0
, opened_at_ms INTEGER NOT NULL DEFAULT 0) STRICT;
CREATE INDEX ha_decision_time ON ha_decision (action, at_ms);
CREATE INDEX ha_decision_vm ON ha_decision (vm, number);
CREATE TABLE ha_node_policy (node TEXT PRIMARY KEY, policy TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE ha_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), policy TEXT NOT NULL, switched_by TEXT NOT NULL,
  switched_at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE ha_vm (
  vm TEXT PRIMARY KEY, paused INTEGER NOT NULL DEFAULT 0, priority INTEGER NOT NULL DEFAULT 0,
  held_until_ms INTEGER NOT NULL DEFAULT 0, counted_from_ms INTEGER NOT NULL DEFAULT 0
, start_moves INTEGER NOT NULL DEFAULT 0) STRICT, WITHOUT ROWID;
CREATE TABLE host_device (
  node TEXT NOT NULL, address TEXT NOT NULL, kind TEXT NOT NULL, hardware_id TEXT NOT NULL, card TEXT NOT NULL,
  is_usable INTEGER NOT NULL, report TEXT NOT NULL, PRIMARY KEY (node, address)
) STRICT, WITHOUT ROWID;
CREATE INDEX host_device_hardware ON host_device (hardware_id, node);
CREATE TABLE host_left_in_maintenance (node TEXT PRIMARY KEY, cordon_at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE host_packages (
  node TEXT PRIMARY KEY, waiting INTEGER NOT NULL, security INTEGER NOT NULL, needs_reboot INTEGER NOT NULL,
  old_qemu INTEGER NOT NULL, is_damaged INTEGER NOT NULL, has_failed INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE host_run (
  one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL, kind TEXT NOT NULL, state TEXT NOT NULL,
  revision INTEGER NOT NULL DEFAULT 0, options TEXT NOT NULL, leaves_vms INTEGER NOT NULL,
  code TEXT NOT NULL DEFAULT '', why TEXT NOT NULL DEFAULT '', actor TEXT NOT NULL, starts_at_ms INTEGER NOT NULL,
  changed_at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE host_turn (
  node TEXT PRIMARY KEY, name TEXT NOT NULL, step TEXT NOT NULL, step_index INTEGER NOT NULL,
  step_at_ms INTEGER NOT NULL, turn_index INTEGER NOT NULL DEFAULT 0, has_failed INTEGER NOT NULL DEFAULT 0,
  packages INTEGER NOT NULL DEFAULT 0, drains INTEGER NOT NULL DEFAULT 0, restarts INTEGER NOT NULL DEFAULT 0,
  boot_id TEXT NOT NULL DEFAULT '', is_unverified INTEGER NOT NULL DEFAULT 0, cordon_at_ms INTEGER NOT NULL DEFAULT 0,
  gave_vote INTEGER NOT NULL DEFAULT 0, details TEXT NOT NULL DEFAULT ''
, had TEXT NOT NULL DEFAULT '', missing TEXT NOT NULL DEFAULT '', away TEXT NOT NULL DEFAULT '{}') STRICT, WITHOUT ROWID;
CREATE TABLE identity_provider (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  settings TEXT NOT NULL, sealed_secret TEXT NOT NULL, revision INTEGER NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE ignored_cpu_feature (name TEXT PRIMARY KEY, one INTEGER NOT NULL DEFAULT 1) STRICT, WITHOUT ROWID;
CREATE TRIGGER customer_end_image_reserved AFTER UPDATE OF customer ON image WHEN new.customer <> old.customer BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = new.customer ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_image_added AFTER INSERT ON image BEGIN
  INSERT INTO vm_list_change VALUES ('image', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_image_changed AFTER UPDATE OF id, name ON image BEGIN
  INSERT INTO vm_list_change VALUES ('image', old.id, old.name) ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('image', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_image_deleted AFTER DELETE ON image BEGIN
  INSERT INTO vm_list_change VALUES ('image', old.id, old.name) ON CONFLICT DO NOTHING;
END;
CREATE TABLE image (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, version TEXT NOT NULL,
  sha256 TEXT NOT NULL, size_bytes INTEGER NOT NULL, virtual_bytes INTEGER NOT NULL, format TEXT NOT NULL,
  min_disk_gb INTEGER NOT NULL, firmware TEXT NOT NULL, signed INTEGER NOT NULL, source TEXT NOT NULL,
  node TEXT NOT NULL, state TEXT NOT NULL CHECK (state IN ('pulling', 'ready', 'failed')),
  problem_code TEXT NOT NULL, problem TEXT NOT NULL, created_at_ms INTEGER NOT NULL
, is_iso INTEGER NOT NULL DEFAULT 0, origin TEXT NOT NULL DEFAULT '', customer TEXT NOT NULL DEFAULT '', os TEXT NOT NULL DEFAULT 'linux', disk_bus TEXT NOT NULL DEFAULT 'virtio', nic_model TEXT NOT NULL DEFAULT 'virtio') STRICT, WITHOUT ROWID;
CREATE TABLE image_copy (
  image TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL CHECK (state IN ('wanted', 'ready')),
  problem_code TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (image, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX image_copy_node ON image_copy (node, state);
CREATE TRIGGER offer_image_replaced AFTER UPDATE OF successor ON image_detail BEGIN
  UPDATE OR IGNORE offer SET object = new.successor WHERE kind = 'image' AND object = new.image;
END;
CREATE TRIGGER project_offer_image_replaced AFTER UPDATE OF successor ON image_detail BEGIN
  UPDATE OR IGNORE project_offer SET object = new.successor WHERE kind = 'image' AND object = new.image;
END;
CREATE TABLE image_detail (
  image TEXT PRIMARY KEY, login TEXT NOT NULL DEFAULT '', distribution TEXT NOT NULL DEFAULT '',
  checksum TEXT NOT NULL DEFAULT '', successor TEXT NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
CREATE TABLE image_gone (
  id TEXT NOT NULL, node TEXT NOT NULL, format TEXT NOT NULL, PRIMARY KEY (id, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE iso_file (
  node TEXT NOT NULL, file TEXT NOT NULL, stamp TEXT NOT NULL, image TEXT NOT NULL, problem TEXT NOT NULL,
  PRIMARY KEY (node, file)
) STRICT, WITHOUT ROWID;
CREATE TABLE join_token (
  token_hash TEXT PRIMARY KEY, created_index INTEGER NOT NULL, created_by TEXT NOT NULL, expires_at_ms INTEGER NOT NULL,
  used_by TEXT NOT NULL
, revoked_at_ms INTEGER) STRICT, WITHOUT ROWID;
CREATE TRIGGER lease_added AFTER INSERT ON lease BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 4 AND number = new.address;
END;
CREATE TRIGGER list_lease_added AFTER INSERT ON lease BEGIN
  INSERT INTO vm_list_change SELECT 'vm', vm, '' FROM vm_nic WHERE mac = new.mac ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_lease_changed AFTER UPDATE OF mac, text, position ON lease BEGIN
  INSERT INTO vm_list_change SELECT 'vm', vm, '' FROM vm_nic WHERE mac = old.mac ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change SELECT 'vm', vm, '' FROM vm_nic WHERE mac = new.mac ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_lease_deleted AFTER DELETE ON lease BEGIN
  INSERT INTO vm_list_change SELECT 'vm', vm, '' FROM vm_nic WHERE mac = old.mac ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER reverse_name_released AFTER DELETE ON lease BEGIN
  DELETE FROM reverse_name WHERE vm = old.vm AND lease = old.text
    AND (SELECT kind FROM network WHERE id = old.network) <> 'vpc';
END;
CREATE TRIGGER usage_lease_added AFTER INSERT ON lease WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_lease_changed AFTER UPDATE OF vm ON lease WHEN new.vm <> old.vm BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_lease_deleted AFTER DELETE ON lease WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE lease (
  network TEXT NOT NULL, address INTEGER NOT NULL, text TEXT NOT NULL, mac TEXT NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, position INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (network, address, mac), UNIQUE (mac, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX lease_order ON lease (address, mac);
CREATE INDEX lease_vm ON lease (vm, nic);
CREATE INDEX vm_list_leased_address ON lease (text);
CREATE TRIGGER lease6_added AFTER INSERT ON lease6 BEGIN
  DELETE FROM released_address WHERE network = new.network AND version = 6 AND number = new.number;
END;
CREATE TRIGGER list_lease6_added AFTER INSERT ON lease6 BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_lease6_changed AFTER UPDATE OF vm, nic, mac, text, position ON lease6 BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_lease6_deleted AFTER DELETE ON lease6 BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER reverse_name_released6 AFTER DELETE ON lease6 BEGIN
  DELETE FROM reverse_name WHERE vm = old.vm AND lease = old.text;
END;
CREATE TABLE lease6 (
  network TEXT NOT NULL, number INTEGER, text TEXT NOT NULL, mac TEXT NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, at_ms INTEGER NOT NULL, position INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (mac, position), UNIQUE (network, number), UNIQUE (text, network)
) STRICT, WITHOUT ROWID;
CREATE INDEX lease6_vm ON lease6 (vm, nic);
CREATE TABLE lease_history (
  id TEXT PRIMARY KEY, text TEXT NOT NULL, mac TEXT NOT NULL, network_name TEXT NOT NULL, vm TEXT NOT NULL,
  vm_name TEXT NOT NULL, project TEXT NOT NULL, external_id TEXT NOT NULL, at_ms INTEGER NOT NULL,
  until_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX lease_history_end ON lease_history (until_ms, id);
CREATE INDEX lease_history_text ON lease_history (text);
CREATE TABLE line_ancestor (line_s INTEGER PRIMARY KEY, until_ms INTEGER NOT NULL) STRICT;
CREATE TABLE line_seen (
  cluster TEXT NOT NULL, line_s INTEGER NOT NULL, last_ms INTEGER NOT NULL, PRIMARY KEY (cluster, line_s)
) STRICT, WITHOUT ROWID;
CREATE TABLE listed_pool (pool TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE liveness_node_setting (node TEXT PRIMARY KEY, dead_after_ms INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE liveness_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), dead_after_ms INTEGER, is_inherited INTEGER NOT NULL
) STRICT;
CREATE TABLE lost_row (
  vm TEXT NOT NULL, part TEXT NOT NULL, n INTEGER NOT NULL, content TEXT NOT NULL, created_index INTEGER NOT NULL,
  PRIMARY KEY (vm, part, n)
) STRICT;
CREATE INDEX lost_row_disk ON lost_row (content ->> 'path') WHERE part = 'vm_disk';
CREATE TABLE lost_settings (vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL, settings TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_lost_uplink_added AFTER INSERT ON lost_uplink WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', n.vm FROM network CROSS JOIN vm_nic n ON n.network = network.id
    CROSS JOIN vm ON vm.id = n.vm WHERE network.bridge = new.bridge AND vm.node = new.node ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_lost_uplink_deleted AFTER DELETE ON lost_uplink WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', n.vm FROM network CROSS JOIN vm_nic n ON n.network = network.id
    CROSS JOIN vm ON vm.id = n.vm WHERE network.bridge = old.bridge AND vm.node = old.node ON CONFLICT DO NOTHING;
END;
CREATE TABLE lost_uplink (node TEXT NOT NULL, bridge TEXT NOT NULL, PRIMARY KEY (node, bridge)) STRICT, WITHOUT ROWID;
CREATE TABLE lun_initiator (
  pool TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (pool, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_node (
  pool TEXT NOT NULL, node TEXT NOT NULL, paths INTEGER NOT NULL, paths_up INTEGER NOT NULL,
  size_bytes INTEGER NOT NULL, registrations INTEGER NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_state (
  pool TEXT PRIMARY KEY, incarnation TEXT NOT NULL, revision INTEGER NOT NULL, claimer TEXT NOT NULL,
  claim_since_ms INTEGER NOT NULL, is_claim_done INTEGER NOT NULL, found_keys TEXT NOT NULL,
  forgotten_at_ms INTEGER NOT NULL DEFAULT 0, fencer TEXT NOT NULL DEFAULT '',
  fencer_since_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_turn (
  pool TEXT PRIMARY KEY, node TEXT NOT NULL, number INTEGER NOT NULL, since_ms INTEGER NOT NULL,
  is_wanted INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE lun_volume (
  pool TEXT NOT NULL, path TEXT NOT NULL, node TEXT NOT NULL, number INTEGER NOT NULL,
  asked_ms INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (path, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX lun_volume_node ON lun_volume (node, pool);
CREATE TABLE lun_work (
  wwid TEXT PRIMARY KEY, id TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL,
  had_group INTEGER NOT NULL, since_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE machine_state (
  one INTEGER PRIMARY KEY CHECK (one = 1), applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL,
  at_ms INTEGER NOT NULL, incarnation TEXT NOT NULL, feature_level INTEGER NOT NULL, event_chain BLOB NOT NULL
) STRICT;
CREATE TABLE mail (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, customer TEXT NOT NULL, kind TEXT NOT NULL, about TEXT NOT NULL,
  occasion INTEGER NOT NULL, recipient TEXT NOT NULL, state TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  expires_at_ms INTEGER NOT NULL, next_ms INTEGER NOT NULL DEFAULT 0, ended_at_ms INTEGER NOT NULL DEFAULT 0,
  attempts INTEGER NOT NULL DEFAULT 0, attempt TEXT NOT NULL DEFAULT '', links TEXT NOT NULL DEFAULT '',
  error TEXT NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
CREATE INDEX mail_customer ON mail (customer, about);
CREATE INDEX mail_state ON mail (state, ended_at_ms);
CREATE TABLE mail_count (key TEXT PRIMARY KEY, count INTEGER NOT NULL, until_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX mail_count_end ON mail_count (until_ms);
CREATE TABLE mail_language (
  customer TEXT NOT NULL, user TEXT NOT NULL, language TEXT NOT NULL, PRIMARY KEY (customer, user)
) STRICT, WITHOUT ROWID;
CREATE TABLE mail_request (id TEXT PRIMARY KEY, email TEXT NOT NULL, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE mail_settings (
  one INTEGER PRIMARY KEY CHECK (one = 1), is_enabled INTEGER NOT NULL, channel TEXT NOT NULL, sender TEXT NOT NULL,
  language TEXT NOT NULL, logins TEXT NOT NULL, event_index INTEGER NOT NULL, event_number INTEGER NOT NULL,
  failures INTEGER NOT NULL, retry_at_ms INTEGER NOT NULL, error TEXT NOT NULL
) STRICT;
CREATE TABLE maintenance (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, starts_at_ms INTEGER NOT NULL, ends_at_ms INTEGER NOT NULL,
  text TEXT NOT NULL, text_tr TEXT NOT NULL, is_cancelled INTEGER NOT NULL, revision INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX maintenance_end ON maintenance (ends_at_ms);
CREATE TABLE maintenance_node (
  maintenance TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (maintenance, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX maintenance_node_node ON maintenance_node (node);
CREATE TABLE maintenance_told (
  maintenance TEXT NOT NULL, customer TEXT NOT NULL, revision INTEGER NOT NULL, is_sent INTEGER NOT NULL,
  PRIMARY KEY (maintenance, customer)
) STRICT, WITHOUT ROWID;
CREATE INDEX maintenance_told_customer ON maintenance_told (customer);
CREATE TABLE maintenance_vm (
  maintenance TEXT NOT NULL, vm TEXT NOT NULL, PRIMARY KEY (maintenance, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX maintenance_vm_vm ON maintenance_vm (vm);
CREATE TABLE member (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, address TEXT NOT NULL UNIQUE,
  api TEXT NOT NULL, state TEXT NOT NULL CHECK (state IN ('joining', 'member')), witness INTEGER NOT NULL,
  at_ms INTEGER NOT NULL
, drained INTEGER NOT NULL DEFAULT 0, lead TEXT NOT NULL DEFAULT '' CHECK (lead IN ('', 'first', 'any', 'last'))) STRICT, WITHOUT ROWID;
CREATE TABLE member_gone (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, reason TEXT NOT NULL, at_ms INTEGER NOT NULL
, lead TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE TABLE member_successor (former TEXT PRIMARY KEY, member TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE member_trust (
  member TEXT PRIMARY KEY, trusts INTEGER NOT NULL, shows INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE member_vote (member TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE migration (
  room TEXT NOT NULL, number INTEGER NOT NULL, checksum TEXT NOT NULL, PRIMARY KEY (room, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE migration_network (node TEXT PRIMARY KEY, kind TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE module (name TEXT PRIMARY KEY, enabled INTEGER NOT NULL, licence TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE module_key (
  one INTEGER PRIMARY KEY CHECK (one = 1), public_key TEXT NOT NULL, since_ms INTEGER NOT NULL
) STRICT;
CREATE TRIGGER customer_end_network_added AFTER INSERT ON network WHEN true BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = (SELECT customer FROM project WHERE name = new.project) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER customer_end_network_moved AFTER UPDATE OF project ON network WHEN new.project <> old.project BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = (SELECT customer FROM project WHERE name = new.project) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_network_added AFTER INSERT ON network BEGIN
  INSERT INTO vm_list_change VALUES ('network', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_network_changed AFTER UPDATE OF id, name ON network BEGIN
  INSERT INTO vm_list_change VALUES ('network', old.id, old.name) ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('network', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_network_deleted AFTER DELETE ON network BEGIN
  INSERT INTO vm_list_change VALUES ('network', old.id, old.name) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER network_gone AFTER DELETE ON network BEGIN
  DELETE FROM network_problem WHERE network = old.id;
  DELETE FROM reservation WHERE network = old.id;
END;
CREATE TRIGGER pin_network_deleted AFTER DELETE ON network BEGIN
  DELETE FROM pin WHERE network = old.id;
END;
CREATE TRIGGER usage_network_added AFTER INSERT ON network WHEN new.kind = 'vpc' BEGIN
  INSERT INTO usage_change VALUES ('vpc', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_network_changed AFTER UPDATE OF name, project ON network WHEN new.name <> old.name OR new.project <> old.project BEGIN
  INSERT INTO usage_change VALUES ('vpc', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_network_deleted AFTER DELETE ON network WHEN old.kind = 'vpc' BEGIN
  INSERT INTO usage_change VALUES ('vpc', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TABLE network (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  bridge TEXT NOT NULL, cidr TEXT NOT NULL, gateway TEXT NOT NULL, range_start INTEGER NOT NULL,
  range_end INTEGER NOT NULL, dns TEXT NOT NULL, mtu INTEGER NOT NULL, number INTEGER NOT NULL,
  vlan INTEGER NOT NULL, addresses TEXT NOT NULL, cidr6 TEXT NOT NULL, gateway6 TEXT NOT NULL, slaac INTEGER NOT NULL,
  node TEXT NOT NULL, project TEXT NOT NULL, firewall TEXT NOT NULL
, dhcp INTEGER NOT NULL DEFAULT 0) STRICT, WITHOUT ROWID;
CREATE INDEX network_bridge ON network (bridge);
CREATE INDEX network_number ON network (number);
CREATE INDEX network_project ON network (project);
CREATE TABLE network_gap (gap_ms INTEGER PRIMARY KEY, node TEXT NOT NULL, at_ms INTEGER NOT NULL) STRICT;
CREATE TABLE network_problem (
  network TEXT NOT NULL, node TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (network, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER list_node_added AFTER INSERT ON node BEGIN
  INSERT INTO vm_list_change VALUES ('node', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_node_changed AFTER UPDATE OF id, name ON node BEGIN
  INSERT INTO vm_list_change VALUES ('node', old.id, old.name) ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('node', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_node_deleted AFTER DELETE ON node BEGIN
  INSERT INTO vm_list_change VALUES ('node', old.id, old.name) ON CONFLICT DO NOTHING;
END;
CREATE TABLE node (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, hostname TEXT NOT NULL,
  cpus INTEGER NOT NULL, cpu_model TEXT NOT NULL, memory_bytes INTEGER NOT NULL, reserve_bytes INTEGER NOT NULL,
  kernel TEXT NOT NULL, os TEXT NOT NULL, libvirt TEXT NOT NULL, qemu TEXT NOT NULL, acceleration TEXT NOT NULL,
  acceleration_reason TEXT NOT NULL, firmwares TEXT NOT NULL, addresses TEXT NOT NULL, reported_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_node_away AFTER INSERT ON node_away WHEN true BEGIN
  INSERT INTO availability_change VALUES ('node', new.node) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER reprotection_node_back AFTER DELETE ON node_away BEGIN
  DELETE FROM reprotection_hold WHERE vm IN (SELECT vm FROM replica WHERE node = old.node AND removing = 0);
END;
CREATE TABLE node_away (node TEXT PRIMARY KEY, since_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_busy (node TEXT PRIMARY KEY, level INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_capability (
  node TEXT PRIMARY KEY, capabilities TEXT NOT NULL, huge_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE node_cordon (
  node TEXT NOT NULL, holder TEXT NOT NULL CHECK (holder IN ('person', 'maintenance', 'drain', 'shutdown')),
  why TEXT NOT NULL, actor TEXT NOT NULL, at_ms INTEGER NOT NULL, moves_vms INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (node, holder)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER reserve_domain_added AFTER INSERT ON node_domain BEGIN
  DELETE FROM node_reserve WHERE node IN (SELECT new.node UNION SELECT replica.node FROM vm JOIN replica ON replica.vm = vm.id WHERE vm.node = new.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (SELECT new.node UNION SELECT replica.node FROM vm JOIN replica ON replica.vm = vm.id WHERE vm.node = new.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER reserve_domain_deleted AFTER DELETE ON node_domain BEGIN
  DELETE FROM node_reserve WHERE node IN (SELECT old.node UNION SELECT replica.node FROM vm JOIN replica ON replica.vm = vm.id WHERE vm.node = old.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (SELECT old.node UNION SELECT replica.node FROM vm JOIN replica ON replica.vm = vm.id WHERE vm.node = old.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TABLE node_domain (node TEXT PRIMARY KEY, domain TEXT NOT NULL, from_place INTEGER NOT NULL DEFAULT 0) STRICT, WITHOUT ROWID;
CREATE TABLE node_drbd (node TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_load (
  node TEXT PRIMARY KEY, memory_bytes INTEGER NOT NULL, vcpus INTEGER NOT NULL, vms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE node_overcommit (node TEXT PRIMARY KEY, percent INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER device_node_renamed AFTER UPDATE OF name ON node_place BEGIN
  UPDATE device SET node = new.name WHERE node = old.name;
END;
CREATE TABLE node_place (name TEXT PRIMARY KEY, domain TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_processor (node TEXT PRIMARY KEY, processor TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_release (
  node TEXT PRIMARY KEY, release TEXT NOT NULL, level INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE node_reserve (
  node TEXT PRIMARY KEY, node_bytes INTEGER NOT NULL, domain_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE node_return (node TEXT PRIMARY KEY, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE node_tag (node TEXT NOT NULL, tag TEXT NOT NULL, PRIMARY KEY (node, tag)) STRICT, WITHOUT ROWID;
CREATE TABLE node_without_kvm (node TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE offer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, object TEXT NOT NULL, customer TEXT NOT NULL,
  UNIQUE (kind, object, customer)
) STRICT, WITHOUT ROWID;
CREATE INDEX offer_customer ON offer (customer, kind);
CREATE TRIGGER backup_check_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup-verify' AND new.state <> 'running' BEGIN
  DELETE FROM backup_check WHERE operation = new.id;
END;
CREATE TRIGGER backup_copy_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'backup.copy' AND new.state <> 'running' BEGIN
  DELETE FROM backup_copy WHERE operation = new.id;
END;
CREATE TRIGGER backup_deletion_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup-delete' AND new.state <> 'running' BEGIN
  UPDATE vm_backup SET deleter = '' WHERE id = new.subject_id;
END;
CREATE TRIGGER backup_run_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup' AND new.state <> 'running' BEGIN
  DELETE FROM backup_run WHERE node = new.node AND operation = new.id;
END;
CREATE TRIGGER backup_scan_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'backup.scan' AND new.state <> 'running' BEGIN
  DELETE FROM backup_scan WHERE operation = new.id;
END;
CREATE TRIGGER batch_deleted AFTER DELETE ON operation WHEN old.noun = 'batch' BEGIN
  DELETE FROM batch_result WHERE batch = old.id;
END;
CREATE TRIGGER batch_vm_ended AFTER UPDATE OF state ON operation WHEN new.noun = 'vm' BEGIN
  UPDATE batch_result SET state = new.state, problem_code = new.problem_code, problem = new.problem,
    finished_at_ms = new.finished_at_ms WHERE operation = new.id;
END;
CREATE TRIGGER operation_key_added AFTER INSERT ON operation BEGIN
  INSERT INTO operation_key SELECT * FROM (
    SELECT substr(new.subject_id, 1, 36) AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT new.actor_id AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT iif(new.state = 'running', 'running', '') AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT iif(new.noun = 'batch', 'batch', '') AS key, new.created_index AS created_index, new.id AS id
  ) WHERE key <> '' ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER operation_key_changed AFTER UPDATE OF subject_id, actor_id, state, noun, created_index ON operation BEGIN
  DELETE FROM operation_key WHERE created_index = old.created_index AND id = old.id
    AND key IN (substr(old.subject_id, 1, 36), old.actor_id, iif(old.state = 'running', 'running', ''), iif(old.noun = 'batch', 'batch', ''));
  INSERT INTO operation_key SELECT * FROM (
    SELECT substr(new.subject_id, 1, 36) AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT new.actor_id AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT iif(new.state = 'running', 'running', '') AS key, new.created_index AS created_index, new.id AS id
    UNION ALL SELECT iif(new.noun = 'batch', 'batch', '') AS key, new.created_index AS created_index, new.id AS id
  ) WHERE key <> '' ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER operation_key_deleted AFTER DELETE ON operation BEGIN
  DELETE FROM operation_key WHERE created_index = old.created_index AND id = old.id
    AND key IN (substr(old.subject_id, 1, 36), old.actor_id, iif(old.state = 'running', 'running', ''), iif(old.noun = 'batch', 'batch', ''));
END;
CREATE TRIGGER pause_work AFTER INSERT ON operation WHEN new.kind NOT IN ('vm.start', 'vm.stop') AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = substr(new.subject_id, 1, 36)) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = substr(new.subject_id, 1, 36))) BEGIN
  INSERT INTO pause_check VALUES (substr(new.subject_id, 1, 36), 0) ON CONFLICT DO NOTHING;
END;
CREATE TABLE operation (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, noun TEXT NOT NULL,
  subject_id TEXT NOT NULL, subject_name TEXT NOT NULL, node TEXT NOT NULL, generation INTEGER NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('running', 'done', 'failed')), step TEXT NOT NULL,
  problem_code TEXT NOT NULL, problem TEXT NOT NULL, actor TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, finished_at_ms INTEGER
, actor_id TEXT NOT NULL DEFAULT '', address TEXT NOT NULL DEFAULT '', why TEXT NOT NULL DEFAULT '', problem_message TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE INDEX operation_ended ON operation (finished_at_ms, id) WHERE finished_at_ms IS NOT NULL;
CREATE INDEX operation_order ON operation (created_index, id);
CREATE INDEX operation_subject ON operation (subject_id, state);
CREATE TABLE operation_key (
  key TEXT NOT NULL, created_index INTEGER NOT NULL, id TEXT NOT NULL, PRIMARY KEY (key, created_index, id)
) STRICT, WITHOUT ROWID;
CREATE TABLE own_protection (vm TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE package_check (
  id INTEGER PRIMARY KEY CHECK (id = 1), daily INTEGER NOT NULL, asked_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE passkey (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, site TEXT NOT NULL CHECK (site IN ('panel', 'portal')),
  user TEXT NOT NULL, name TEXT NOT NULL, host TEXT NOT NULL, credential_id TEXT NOT NULL, public_key TEXT NOT NULL,
  sign_count INTEGER NOT NULL, created_at_ms INTEGER NOT NULL, used_at_ms INTEGER NOT NULL DEFAULT 0,
  counter_failed_at_ms INTEGER NOT NULL DEFAULT 0, needs_password INTEGER NOT NULL DEFAULT 0,
  UNIQUE (user, name), UNIQUE (site, credential_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX passkey_host ON passkey (site, host);
CREATE TABLE passkey_challenge (id TEXT PRIMARY KEY, expires_at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE passkey_verified (
  passkey TEXT PRIMARY KEY REFERENCES passkey (id) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE TABLE pause_check (id TEXT PRIMARY KEY, has_moved INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER pin_deleted AFTER DELETE ON pin BEGIN
  DELETE FROM pin_violation WHERE pin = old.id;
END;
CREATE TABLE pin (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, network TEXT NOT NULL, address TEXT NOT NULL, macs TEXT NOT NULL,
  UNIQUE (network, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE pin_violation (
  pin TEXT NOT NULL, node TEXT NOT NULL, port TEXT NOT NULL, mac TEXT NOT NULL, PRIMARY KEY (pin, node, port, mac)
) STRICT, WITHOUT ROWID;
CREATE TABLE placement (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, generation INTEGER NOT NULL, reasons TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE placement_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE placement_match_any (rule TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE placement_member (rule TEXT NOT NULL, vm TEXT NOT NULL, PRIMARY KEY (rule, vm)) STRICT, WITHOUT ROWID;
CREATE INDEX placement_member_vm ON placement_member (vm);
CREATE TABLE placement_node (rule TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (rule, node)) STRICT, WITHOUT ROWID;
CREATE TABLE placement_rule (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE COLLATE NOCASE, kind TEXT NOT NULL,
  is_soft INTEGER NOT NULL, is_enabled INTEGER NOT NULL, vms TEXT NOT NULL, tags TEXT NOT NULL, projects TEXT NOT NULL,
  plans TEXT NOT NULL, node_tags TEXT NOT NULL
) STRICT;
CREATE TRIGGER offer_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM offer WHERE kind = 'plan' AND object = old.name;
END;
CREATE TRIGGER project_offer_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM project_offer WHERE kind = 'plan' AND object = old.name;
END;
CREATE TRIGGER traffic_volume_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM traffic_volume WHERE plan = old.name;
END;
CREATE TABLE plan (
  name TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_mb INTEGER NOT NULL,
  disk_gb INTEGER NOT NULL, disk_iops INTEGER NOT NULL, disk_mib_s INTEGER NOT NULL, network_mbit_s INTEGER NOT NULL
, nested INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE plan_content (
  plan TEXT PRIMARY KEY, snapshots INTEGER, backups INTEGER, addresses INTEGER NOT NULL, locations TEXT NOT NULL
, devices TEXT NOT NULL DEFAULT '[]') STRICT, WITHOUT ROWID;
CREATE TABLE "pool" (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, path TEXT NOT NULL,
  reserve_percent INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_acceptance (
  pool TEXT PRIMARY KEY, node TEXT NOT NULL, created_index INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_disk_work (
  name TEXT NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, operation TEXT NOT NULL, disks TEXT NOT NULL,
  has_ended INTEGER NOT NULL DEFAULT 0, problem_code TEXT NOT NULL DEFAULT '', problem TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (name, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_encryption (
  name TEXT NOT NULL, node TEXT NOT NULL, host TEXT NOT NULL DEFAULT '', host_key TEXT NOT NULL DEFAULT '',
  problem TEXT NOT NULL DEFAULT '', PRIMARY KEY (name, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_pool_problem_changed AFTER UPDATE OF problem_code ON pool_found WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', vm.id FROM shared_pool s CROSS JOIN vm ON vm.node = new.node
    WHERE s.pool = new.pool AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND +d.pool = s.pool) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_pool_reported BEFORE INSERT ON pool_found WHEN new.problem_code IS NOT (SELECT problem_code FROM pool_found WHERE pool = new.pool AND node = new.node) BEGIN
  INSERT INTO availability_change SELECT 'vm', vm.id FROM shared_pool s CROSS JOIN vm ON vm.node = new.node
    WHERE s.pool = new.pool AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND +d.pool = s.pool) ON CONFLICT DO NOTHING;
END;
CREATE TABLE pool_found (
  pool TEXT NOT NULL, node TEXT NOT NULL, capacity_bytes INTEGER NOT NULL, free_bytes INTEGER NOT NULL,
  allocated_bytes INTEGER NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL, filesystem TEXT NOT NULL DEFAULT '', problem_code TEXT NOT NULL DEFAULT '', PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX pool_found_node ON pool_found (node, filesystem);
CREATE TABLE pool_key (
  name TEXT NOT NULL, id TEXT NOT NULL, created_index INTEGER NOT NULL, sealed_key TEXT NOT NULL,
  PRIMARY KEY (name, id)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_load (
  pool TEXT NOT NULL, node TEXT NOT NULL, booked_bytes INTEGER NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_old_qemu (pool TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (pool, node)) STRICT, WITHOUT ROWID;
CREATE TABLE pool_orphan (
  pool TEXT NOT NULL, path TEXT NOT NULL, size_bytes INTEGER NOT NULL, PRIMARY KEY (pool, path)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_overcommit (pool TEXT PRIMARY KEY, percent INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_pool_silent_client_added AFTER INSERT ON pool_silent_client WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_pool_silent_client_deleted AFTER DELETE ON pool_silent_client WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE pool_silent_client (
  vm TEXT NOT NULL, pool TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, pool, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_unknown_client (
  pool TEXT NOT NULL, path TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (pool, path, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_unlock (
  id TEXT PRIMARY KEY, pool TEXT NOT NULL, node TEXT NOT NULL, UNIQUE (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE port_forward (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, protocol TEXT NOT NULL, port INTEGER NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, vm_port INTEGER NOT NULL, UNIQUE (port, protocol)
) STRICT, WITHOUT ROWID;
CREATE INDEX port_forward_nic ON port_forward (vm, nic);
CREATE TABLE port_forward_range (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, protocol TEXT NOT NULL, port INTEGER NOT NULL, vm TEXT NOT NULL,
  nic INTEGER NOT NULL, vm_port INTEGER NOT NULL, count INTEGER NOT NULL, by_tenant INTEGER NOT NULL,
  UNIQUE (port, protocol)
) STRICT, WITHOUT ROWID;
CREATE INDEX port_forward_range_nic ON port_forward_range (vm, nic);
CREATE TABLE port_offer (
  customer TEXT PRIMARY KEY, id TEXT NOT NULL, created_index INTEGER NOT NULL, first_port INTEGER NOT NULL,
  last_port INTEGER NOT NULL, per_vm INTEGER NOT NULL, address TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE portal (
  one INTEGER PRIMARY KEY CHECK (one = 1), public_url TEXT NOT NULL, name TEXT NOT NULL, colour TEXT NOT NULL,
  support TEXT NOT NULL, trusted_proxies TEXT NOT NULL, logo TEXT NOT NULL
) STRICT;
CREATE TABLE portal_acme (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, email TEXT NOT NULL, directory TEXT NOT NULL,
  sealed_key TEXT NOT NULL, order_number INTEGER NOT NULL, order_node TEXT NOT NULL, failures INTEGER NOT NULL,
  retry_at_ms INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL,
  certificate_index INTEGER NOT NULL
) STRICT;
CREATE TABLE portal_certificate (
  one INTEGER PRIMARY KEY CHECK (one = 1), chain TEXT NOT NULL, sealed_key TEXT NOT NULL, names TEXT NOT NULL,
  issuer TEXT NOT NULL, fingerprint TEXT NOT NULL, valid_from_ms INTEGER NOT NULL, valid_until_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE portal_found (
  node TEXT PRIMARY KEY, state TEXT NOT NULL, bind TEXT NOT NULL, fingerprint TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE processor_default (one INTEGER PRIMARY KEY CHECK (one = 1), cpu_model TEXT NOT NULL) STRICT;
CREATE TRIGGER availability_project_added AFTER INSERT ON project WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_project_changed AFTER UPDATE OF customer ON project WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_project_deleted AFTER DELETE ON project WHEN true BEGIN
  INSERT INTO availability_change SELECT 'vm', id FROM vm WHERE project = old.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER customer_end_project_added AFTER INSERT ON project WHEN true BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = new.customer ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER customer_end_project_moved AFTER UPDATE OF customer ON project WHEN new.customer IS NOT old.customer BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = new.customer ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_project_added AFTER INSERT ON project BEGIN
  INSERT INTO vm_list_change SELECT 'vm', id, '' FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_project_changed AFTER UPDATE OF name, customer ON project BEGIN
  INSERT INTO vm_list_change SELECT 'vm', id, '' FROM vm WHERE project = old.name ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change SELECT 'vm', id, '' FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_project_deleted AFTER DELETE ON project BEGIN
  INSERT INTO vm_list_change SELECT 'vm', id, '' FROM vm WHERE project = old.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER owner_project_moved AFTER UPDATE OF customer ON project WHEN new.customer IS NOT old.customer BEGIN
  DELETE FROM vm_owner WHERE vm IN (SELECT id FROM vm WHERE project = new.name);
  INSERT INTO vm_owner (vm, customer) SELECT id, new.customer FROM vm
    WHERE project = new.name AND new.customer IS NOT NULL;
END;
CREATE TRIGGER passthrough_project_changed AFTER UPDATE OF customer ON project BEGIN
  INSERT INTO device_check SELECT id FROM device_use WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER start_order_project_added AFTER INSERT ON project WHEN EXISTS (SELECT 1 FROM start_order) BEGIN
  INSERT INTO start_order_check SELECT id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER start_order_project_changed AFTER UPDATE OF customer ON project WHEN EXISTS (SELECT 1 FROM start_order) BEGIN
  INSERT INTO start_order_check SELECT id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_project_moved AFTER UPDATE OF customer ON project BEGIN
  INSERT INTO suspension_check SELECT id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_project_added AFTER INSERT ON project BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE project = new.name AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_project_changed AFTER UPDATE OF customer ON project BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE project = new.name AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_project_deleted AFTER DELETE ON project BEGIN
  INSERT INTO usage_change SELECT kind, object FROM usage_interval
    WHERE project = old.name AND until_ms = 253402300800000 ON CONFLICT DO NOTHING;
END;
CREATE TABLE project (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, customer TEXT,
  customer_since_index INTEGER NOT NULL DEFAULT 0, notes TEXT NOT NULL DEFAULT '', created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX project_customer ON project (customer, name);
CREATE INDEX project_order ON project (created_index, id);
CREATE TABLE project_offer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, object TEXT NOT NULL, project TEXT NOT NULL,
  UNIQUE (kind, object, project)
) STRICT, WITHOUT ROWID;
CREATE INDEX project_offer_project ON project_offer (project, kind);
CREATE TABLE protection_wish (
  vm TEXT PRIMARY KEY, is_wanted INTEGER NOT NULL DEFAULT 1, by_team INTEGER NOT NULL DEFAULT 0,
  code TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', failures INTEGER NOT NULL DEFAULT 0,
  not_before_ms INTEGER NOT NULL DEFAULT 0, copy_index INTEGER NOT NULL DEFAULT 0,
  ready_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE quota (
  customer TEXT NOT NULL, project TEXT NOT NULL, resource TEXT NOT NULL, used INTEGER NOT NULL, maximum INTEGER,
  PRIMARY KEY (customer, project, resource)
) STRICT, WITHOUT ROWID;
CREATE TABLE rack (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, site TEXT NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL,
  room TEXT NOT NULL, row TEXT NOT NULL, units INTEGER NOT NULL, description TEXT NOT NULL, UNIQUE (key, site)
) STRICT, WITHOUT ROWID;
CREATE INDEX rack_site ON rack (site);
CREATE TABLE recovered_disk (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE recovery_code (
  user TEXT NOT NULL, code_hash TEXT NOT NULL, PRIMARY KEY (user, code_hash)
) STRICT, WITHOUT ROWID;
CREATE TABLE rehearsal (one INTEGER PRIMARY KEY CHECK (one = 1)) STRICT;
CREATE TABLE released_address (
  network TEXT NOT NULL, version INTEGER NOT NULL, number INTEGER NOT NULL, released_index INTEGER NOT NULL,
  at_ms INTEGER NOT NULL, PRIMARY KEY (network, version, number)
) STRICT, WITHOUT ROWID;
CREATE INDEX released_address_time ON released_address (at_ms);
CREATE TABLE replacement_policy (id INTEGER PRIMARY KEY CHECK (id = 1), after_s INTEGER NOT NULL) STRICT;
CREATE TRIGGER availability_replica_added AFTER INSERT ON replica WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_replica_deleted AFTER DELETE ON replica WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER drilled_copy_deleted AFTER DELETE ON replica WHEN old.removing = 0 BEGIN
  DELETE FROM drill_result WHERE vm = old.vm;
END;
CREATE TRIGGER drilled_copy_given_up AFTER UPDATE OF removing ON replica WHEN new.removing <> old.removing BEGIN
  DELETE FROM drill_result WHERE vm = old.vm;
END;
CREATE TRIGGER former_copy_deleted AFTER DELETE ON replica WHEN NOT EXISTS (
  SELECT 1 FROM replica_set JOIN replica USING (vm) WHERE vm = old.vm AND port = 0) BEGIN
  DELETE FROM former_node WHERE vm = old.vm
    AND (node = old.node OR NOT EXISTS (SELECT 1 FROM replica WHERE vm = old.vm));
END;
CREATE TRIGGER last_write_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_last_write WHERE vm = old.vm AND node = old.node;
END;
CREATE TRIGGER passthrough_standby_added AFTER INSERT ON replica BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = new.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_standby_changed AFTER UPDATE OF removing, node ON replica BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = new.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_standby_removed AFTER DELETE ON replica BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = old.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pinning_replica_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM vm_pinning WHERE vm = old.vm AND node NOT IN (SELECT node FROM vm WHERE id = old.vm
    UNION SELECT target FROM vm_migration WHERE vm = old.vm UNION SELECT node FROM replica WHERE vm = old.vm);
END;
CREATE TRIGGER replica_added AFTER INSERT ON replica WHEN new.booked = 1 BEGIN
  INSERT INTO pool_load SELECT pool, new.node, sum(size_bytes) FROM replica_disk WHERE vm = new.vm GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_address_added AFTER INSERT ON replica BEGIN
  INSERT INTO replica_address SELECT new.vm, node, address FROM replication_address WHERE node = new.node;
END;
CREATE TRIGGER replica_address_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_address WHERE vm = old.vm AND node = old.node;
END;
CREATE TRIGGER replica_booking_changed AFTER UPDATE OF booked ON replica WHEN new.booked <> old.booked BEGIN
  INSERT INTO pool_load SELECT pool, new.node, (new.booked - old.booked) * sum(size_bytes) FROM replica_disk
    WHERE vm = new.vm GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_deleted AFTER DELETE ON replica BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked
      * (SELECT ifnull(sum(size_bytes), 0) FROM replica_disk WHERE vm = old.vm AND replica_disk.pool = pool_load.pool)
    WHERE node = old.node;
  DELETE FROM replica_found WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_disk WHERE vm = old.vm AND NOT EXISTS (SELECT 1 FROM replica WHERE vm = old.vm);
  DELETE FROM replica_set WHERE vm = old.vm AND NOT EXISTS (SELECT 1 FROM replica WHERE vm = old.vm);
END;
CREATE TRIGGER replica_marks_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM replica_replaced WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_incomplete WHERE vm = old.vm AND node = old.node;
  DELETE FROM replica_diverged WHERE vm = old.vm AND node = old.node;
END;
CREATE TRIGGER reserve_copy_added AFTER INSERT ON replica BEGIN
  DELETE FROM node_reserve WHERE node IN (new.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (new.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER reserve_copy_changed AFTER UPDATE OF node, removing ON replica BEGIN
  DELETE FROM node_reserve WHERE node IN (old.node, new.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (old.node, new.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER reserve_copy_deleted AFTER DELETE ON replica BEGIN
  DELETE FROM node_reserve WHERE node IN (old.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (old.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TABLE replica (
  vm TEXT NOT NULL, node TEXT NOT NULL, number INTEGER NOT NULL, removing INTEGER NOT NULL, keeps INTEGER NOT NULL,
  booked INTEGER NOT NULL, created INTEGER NOT NULL DEFAULT 0, detached INTEGER NOT NULL DEFAULT 0, attach_requested INTEGER NOT NULL DEFAULT 0, undecided INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX replica_node ON replica (node, vm);
CREATE TABLE replica_address (
  vm TEXT NOT NULL, node TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER replica_disk_added AFTER INSERT ON replica_disk BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM replica WHERE vm = new.vm AND booked = 1
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER replica_disk_deleted AFTER DELETE ON replica_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node IN (SELECT node FROM replica WHERE vm = old.vm AND booked = 1);
END;
CREATE TRIGGER replica_disk_resized AFTER UPDATE OF size_bytes ON replica_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes + new.size_bytes - old.size_bytes
    WHERE pool = new.pool AND node IN (SELECT node FROM replica WHERE vm = new.vm AND booked = 1);
END;
CREATE TABLE replica_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, minor INTEGER NOT NULL UNIQUE, pool TEXT NOT NULL, backing TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, volume INTEGER, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE replica_diverged (vm TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (vm, node)) STRICT, WITHOUT ROWID;
CREATE TRIGGER ha_promoted AFTER INSERT ON replica_found WHEN new.is_primary = 1 BEGIN
  UPDATE ha_decision SET promoted_at_ms = new.at_ms WHERE promoted_at_ms = 0
    AND number = (SELECT max(number) FROM ha_decision WHERE vm = new.vm AND action = 'failover')
    AND new.node = (SELECT node FROM vm WHERE id = new.vm);
END;
CREATE TABLE replica_found (
  vm TEXT NOT NULL, node TEXT NOT NULL, is_primary INTEGER NOT NULL, disk TEXT NOT NULL, connection TEXT NOT NULL,
  synced_percent INTEGER NOT NULL, changed_bytes INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL,
  at_ms INTEGER NOT NULL, peer_disk TEXT NOT NULL DEFAULT '', peer TEXT NOT NULL DEFAULT '', PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE replica_incomplete (vm TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (vm, node)) STRICT, WITHOUT ROWID;
CREATE TABLE replica_last_write (vm TEXT PRIMARY KEY, node TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER disk_change_copy_deleted AFTER DELETE ON replica_replaced WHEN NOT old.waits BEGIN
  UPDATE disk_change SET step = 'delete' WHERE vm = old.vm AND node = old.node
    AND step IN ('release', 'released', 'drop');
END;
CREATE TRIGGER home_copy_replaced AFTER INSERT ON replica_replaced BEGIN
  DELETE FROM vm_home WHERE vm = new.vm AND node = new.node;
END;
CREATE TABLE replica_replaced (
  vm TEXT NOT NULL, node TEXT NOT NULL, port INTEGER NOT NULL, secret TEXT NOT NULL, waits INTEGER NOT NULL, sizes TEXT,
  PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER failback_vm_deleted AFTER DELETE ON replica_set BEGIN
  DELETE FROM failback_vm WHERE vm = old.vm;
END;
CREATE TRIGGER ha_vm_deleted AFTER DELETE ON replica_set BEGIN
  DELETE FROM ha_vm WHERE vm = old.vm;
END;
CREATE TRIGGER reprotection_copy_replaced AFTER UPDATE OF port ON replica_set BEGIN
  DELETE FROM reprotection_hold WHERE vm = new.vm;
END;
CREATE TRIGGER reprotection_set_deleted AFTER DELETE ON replica_set BEGIN
  DELETE FROM reprotection_hold WHERE vm = old.vm;
END;
CREATE TABLE replica_set (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, port INTEGER NOT NULL,
  secret TEXT NOT NULL, attempt INTEGER NOT NULL, discards TEXT NOT NULL, forced TEXT NOT NULL,
  protected INTEGER NOT NULL DEFAULT 0, epoch INTEGER NOT NULL DEFAULT 0, wrote_alone INTEGER NOT NULL DEFAULT 0
, verifiable INTEGER NOT NULL DEFAULT 0, absent_voters TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE TABLE replication_address (node TEXT PRIMARY KEY, address TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE report (
  node TEXT NOT NULL, subject TEXT NOT NULL, sequence INTEGER NOT NULL, PRIMARY KEY (subject, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX report_node ON report (node);
CREATE TABLE repository_schedule (
  destination TEXT NOT NULL, repository TEXT NOT NULL, place TEXT NOT NULL, due_at_ms INTEGER NOT NULL,
  part INTEGER NOT NULL, round_index INTEGER NOT NULL, failed INTEGER NOT NULL, needs_repair INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (destination, repository, place)
) STRICT, WITHOUT ROWID;
CREATE TABLE reprotection_hold (vm TEXT PRIMARY KEY, code TEXT NOT NULL, reason TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE request (
  request_id TEXT PRIMARY KEY, actor TEXT NOT NULL, key TEXT, digest BLOB NOT NULL, outcome BLOB NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX request_age ON request (at_ms);
CREATE UNIQUE INDEX request_key ON request (actor, key) WHERE key IS NOT NULL;
CREATE TABLE reservation (
  network TEXT NOT NULL, text TEXT NOT NULL, created_index INTEGER NOT NULL, mac TEXT NOT NULL, note TEXT NOT NULL,
  at_ms INTEGER NOT NULL, PRIMARY KEY (network, text)
) STRICT, WITHOUT ROWID;
CREATE TABLE reserve_policy (
  id INTEGER PRIMARY KEY CHECK (id = 1), scope TEXT NOT NULL, inherited INTEGER NOT NULL
) STRICT;
CREATE TRIGGER restore_disk_booked AFTER INSERT ON restore_disk BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER restore_disk_released AFTER DELETE ON restore_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER usage_restore_disk_added AFTER INSERT ON restore_disk WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_restore_disk_deleted AFTER DELETE ON restore_disk WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE restore_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL,
  format TEXT NOT NULL, size_bytes INTEGER NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE restore_note (
  kind TEXT NOT NULL, name TEXT NOT NULL, node_name TEXT NOT NULL, PRIMARY KEY (kind, name, node_name)
) STRICT, WITHOUT ROWID;
CREATE TABLE restore_replication (vm TEXT PRIMARY KEY, standby TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE restore_test (
  backup TEXT PRIMARY KEY, node TEXT NOT NULL, screenshot TEXT NOT NULL, at_ms INTEGER NOT NULL,
  result TEXT NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE restore_test_status (
  vm TEXT NOT NULL, destination TEXT NOT NULL, vm_name TEXT NOT NULL, attempted_ms INTEGER NOT NULL,
  is_postponed INTEGER NOT NULL, tested_ms INTEGER NOT NULL DEFAULT 0, result TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (vm, destination)
) STRICT, WITHOUT ROWID;
CREATE TABLE restore_user_data (vm TEXT PRIMARY KEY, user_data TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE retention (
  one INTEGER PRIMARY KEY CHECK (one = 1), event_days INTEGER NOT NULL, operation_days INTEGER NOT NULL
) STRICT;
CREATE TABLE reverse_name (
  vm TEXT NOT NULL, address TEXT NOT NULL, created_index INTEGER NOT NULL, lease TEXT NOT NULL, name TEXT NOT NULL,
  PRIMARY KEY (vm, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE root_password (vm TEXT PRIMARY KEY, password_hash TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE safeguard (name TEXT PRIMARY KEY, is_on INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE safeguard_default (level INTEGER PRIMARY KEY, is_on INTEGER NOT NULL) STRICT;
CREATE TABLE scan_result (
  destination TEXT PRIMARY KEY, scan_index INTEGER NOT NULL, operation TEXT NOT NULL, added INTEGER NOT NULL,
  removed INTEGER NOT NULL, marked INTEGER NOT NULL, ended_at_ms INTEGER NOT NULL, has_answered INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE schedule (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, what TEXT NOT NULL, cron TEXT NOT NULL,
  keep INTEGER NOT NULL, next_ms INTEGER NOT NULL, last_ms INTEGER NOT NULL, result TEXT NOT NULL,
  operation TEXT NOT NULL
, created_by TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE INDEX schedule_vm ON schedule (vm);
CREATE TABLE schedule_zone (schedule TEXT PRIMARY KEY, vm TEXT NOT NULL, zone TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX schedule_zone_vm ON schedule_zone (vm);
CREATE TABLE second_factor (
  user TEXT PRIMARY KEY, id TEXT NOT NULL, sealed_secret TEXT NOT NULL, confirmed INTEGER NOT NULL DEFAULT 0,
  last_step INTEGER NOT NULL DEFAULT 0, failures INTEGER NOT NULL DEFAULT 0, failed_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE second_factor_role (role TEXT PRIMARY KEY, one INTEGER NOT NULL DEFAULT 1) STRICT, WITHOUT ROWID;
CREATE TABLE second_site (
  destination TEXT PRIMARY KEY, created_at_ms INTEGER NOT NULL, settings TEXT NOT NULL, asked_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE security_group (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, rules TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE security_group_use (
  name TEXT NOT NULL, vm TEXT NOT NULL, is_member INTEGER NOT NULL, PRIMARY KEY (name, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX security_group_use_vm ON security_group_use (vm);
CREATE TABLE selftest_object (
  id TEXT NOT NULL, kind TEXT NOT NULL, run TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL,
  destination TEXT NOT NULL, PRIMARY KEY (id, kind)
) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_part (node TEXT PRIMARY KEY, heard_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_run (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, state TEXT NOT NULL, started_ms INTEGER NOT NULL,
  changed_ms INTEGER NOT NULL, setup TEXT NOT NULL, one INTEGER NOT NULL DEFAULT 1
) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_step (
  run TEXT NOT NULL, node TEXT NOT NULL, n INTEGER NOT NULL, state TEXT NOT NULL, step TEXT NOT NULL,
  PRIMARY KEY (run, node, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE session (
  token_hash TEXT PRIMARY KEY, user TEXT NOT NULL REFERENCES user (id), address TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX session_user ON session (user);
CREATE TRIGGER availability_shared_pool_changed AFTER UPDATE OF is_full, is_claimed ON shared_pool WHEN (new.is_full, new.is_claimed) <> (old.is_full, old.is_claimed) BEGIN
  INSERT INTO availability_change SELECT 'vm', vm FROM vm_disk WHERE pool = new.pool ON CONFLICT DO NOTHING;
END;
CREATE TABLE shared_pool (
  pool TEXT PRIMARY KEY, settings TEXT NOT NULL, key TEXT NOT NULL, revision INTEGER NOT NULL,
  is_claimed INTEGER NOT NULL, is_marked INTEGER NOT NULL DEFAULT 0,
  fence TEXT NOT NULL DEFAULT 'untried', fence_problem TEXT NOT NULL DEFAULT '', fence_ms INTEGER NOT NULL DEFAULT 0,
  fence_at_ms INTEGER NOT NULL DEFAULT 0,
  capacity_bytes INTEGER NOT NULL DEFAULT 0, free_bytes INTEGER NOT NULL DEFAULT 0,
  allocated_bytes INTEGER NOT NULL DEFAULT 0, health TEXT NOT NULL DEFAULT 'unknown',
  health_detail TEXT NOT NULL DEFAULT '', is_full INTEGER NOT NULL DEFAULT 0, lease_s INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE shared_pool_node (
  pool TEXT NOT NULL, node TEXT NOT NULL, revision INTEGER NOT NULL, lost_at_ms INTEGER NOT NULL,
  PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE shared_takeover (vm TEXT PRIMARY KEY, grantor TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE sign_in_attempt (
  email TEXT NOT NULL, address TEXT NOT NULL, count INTEGER NOT NULL, last_at_ms INTEGER NOT NULL,
  PRIMARY KEY (email, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE sign_in_settings (one INTEGER PRIMARY KEY CHECK (one = 1), session_ms INTEGER NOT NULL) STRICT;
CREATE TABLE sign_in_source (
  user TEXT NOT NULL REFERENCES user (id), source TEXT NOT NULL, last_at_ms INTEGER NOT NULL,
  PRIMARY KEY (user, source)
) STRICT, WITHOUT ROWID;
CREATE TABLE site (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, key TEXT NOT NULL UNIQUE,
  address TEXT NOT NULL, description TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER snapshot_booked AFTER INSERT ON snapshot BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER snapshot_freed AFTER DELETE ON snapshot BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER snapshot_parts_deleted BEFORE DELETE ON snapshot BEGIN
  DELETE FROM snapshot_part WHERE vm = old.vm AND snapshot = old.id;
END;
CREATE TRIGGER snapshot_resized AFTER UPDATE OF booked_bytes ON snapshot BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes + new.booked_bytes - old.booked_bytes
    WHERE pool = new.pool AND node = new.node;
END;
CREATE TRIGGER usage_snapshot_added AFTER INSERT ON snapshot WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_snapshot_deleted AFTER DELETE ON snapshot WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE snapshot (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, note TEXT NOT NULL,
  consistency TEXT NOT NULL, memory_path TEXT NOT NULL, hardware TEXT NOT NULL, schedule TEXT NOT NULL,
  pool TEXT NOT NULL, node TEXT NOT NULL, booked_bytes INTEGER NOT NULL, at_ms INTEGER NOT NULL, processor TEXT NOT NULL DEFAULT '', UNIQUE (vm, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_instance (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, instance TEXT NOT NULL, PRIMARY KEY (vm, snapshot)
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_later_disk (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER snapshot_part_booked AFTER INSERT ON snapshot_part BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.booked_bytes FROM snapshot WHERE id = new.snapshot
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
  UPDATE pool_load SET booked_bytes = booked_bytes - new.booked_bytes
    WHERE (pool, node) = (SELECT pool, node FROM snapshot WHERE id = new.snapshot);
END;
CREATE TRIGGER snapshot_part_freed AFTER DELETE ON snapshot_part BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM snapshot WHERE id = old.snapshot);
  UPDATE pool_load SET booked_bytes = booked_bytes + old.booked_bytes
    WHERE (pool, node) = (SELECT pool, node FROM snapshot WHERE id = old.snapshot);
END;
CREATE TABLE snapshot_part (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, pool TEXT NOT NULL, booked_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_standby (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, node TEXT NOT NULL, snapshot TEXT NOT NULL, state TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_system (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, system TEXT NOT NULL, user_data TEXT NOT NULL, PRIMARY KEY (vm, snapshot)
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_volume (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, path TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  reserved_bytes INTEGER NOT NULL, keeps INTEGER NOT NULL, PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX snapshot_volume_path ON snapshot_volume (path);
CREATE TABLE ssh_key (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, customer TEXT NOT NULL, user TEXT NOT NULL, name TEXT NOT NULL,
  public_key TEXT NOT NULL, fingerprint TEXT NOT NULL, created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  UNIQUE (customer, user, name), UNIQUE (customer, user, fingerprint)
) STRICT, WITHOUT ROWID;
CREATE TABLE start_order (
  vm TEXT NOT NULL, awaited TEXT NOT NULL, awaited_name TEXT NOT NULL, ready TEXT NOT NULL, delay_s INTEGER NOT NULL,
  timeout_s INTEGER NOT NULL, PRIMARY KEY (vm, awaited)
) STRICT, WITHOUT ROWID;
CREATE INDEX start_order_awaited ON start_order (awaited);
CREATE TABLE start_order_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE start_wait (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, generation INTEGER NOT NULL, request TEXT NOT NULL, awaited TEXT NOT NULL,
  until_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE storage_health (
  node TEXT NOT NULL, kind TEXT NOT NULL, key TEXT NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL,
  state TEXT NOT NULL, findings TEXT NOT NULL, model TEXT NOT NULL, serial TEXT NOT NULL, media TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, pools TEXT NOT NULL, since_ms INTEGER NOT NULL, PRIMARY KEY (node, kind, key)
) STRICT, WITHOUT ROWID;
CREATE INDEX storage_health_state ON storage_health (state);
CREATE TABLE strict_contracts (one INTEGER PRIMARY KEY CHECK (one = 1)) STRICT;
CREATE TABLE suspension_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_link (
  secret_hash TEXT PRIMARY KEY, user TEXT NOT NULL, kind TEXT NOT NULL CHECK (kind IN ('sign-in', 'invitation')),
  opens_vm TEXT NOT NULL, created_by TEXT NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_link_creator ON tenant_link (created_by);
CREATE INDEX tenant_link_expiry ON tenant_link (expires_at_ms);
CREATE INDEX tenant_link_user ON tenant_link (user);
CREATE TABLE tenant_recovery_code (
  user TEXT NOT NULL, code_hash TEXT NOT NULL, PRIMARY KEY (user, code_hash)
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_second_factor (
  user TEXT PRIMARY KEY, secret TEXT NOT NULL, is_confirmed INTEGER NOT NULL, last_step INTEGER NOT NULL,
  attempts INTEGER NOT NULL, last_attempt_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER tenant_session_ended AFTER DELETE ON tenant_session BEGIN
  DELETE FROM tenant_session_use WHERE session = old.id;
END;
CREATE TABLE tenant_session (
  id TEXT PRIMARY KEY, user TEXT NOT NULL, secret_hash TEXT NOT NULL UNIQUE, address TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_session_expiry ON tenant_session (expires_at_ms);
CREATE INDEX tenant_session_user ON tenant_session (user);
CREATE TABLE tenant_session_use (
  session TEXT PRIMARY KEY, used_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, user TEXT NOT NULL, name TEXT NOT NULL,
  role TEXT NOT NULL CHECK (role IN ('owner', 'member', 'reader')), secret_hash TEXT NOT NULL UNIQUE,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, UNIQUE (user, name)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER customer_end_user_added AFTER INSERT ON tenant_user WHEN true BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = new.customer ON CONFLICT DO NOTHING;
END;
CREATE TABLE tenant_user (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, customer TEXT NOT NULL, email TEXT NOT NULL,
  role TEXT NOT NULL CHECK (role IN ('owner', 'member', 'reader')), password_hash TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, signed_in_at_ms INTEGER, is_locked INTEGER NOT NULL DEFAULT 0,
  UNIQUE (customer, email)
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_user_email ON tenant_user (email);
CREATE TABLE token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer', 'billing', 'none')),
  token_hash TEXT NOT NULL UNIQUE,
  created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, revoked_at_ms INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX token_order ON token (created_index, id);
CREATE TABLE traffic (
  vm TEXT NOT NULL, from_ms INTEGER NOT NULL, is_month INTEGER NOT NULL, customer TEXT NOT NULL, project TEXT NOT NULL,
  plan TEXT NOT NULL, received_bytes INTEGER NOT NULL, sent_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, from_ms, is_month, customer, project, plan)
) STRICT, WITHOUT ROWID;
CREATE INDEX traffic_age ON traffic (is_month, from_ms);
CREATE INDEX traffic_customer ON traffic (customer, from_ms);
CREATE TABLE traffic_volume (
  plan TEXT PRIMARY KEY, created_index INTEGER NOT NULL, volume_bytes INTEGER NOT NULL, counts TEXT NOT NULL,
  throttled_mbit_s INTEGER NOT NULL
, period TEXT NOT NULL DEFAULT 'month') STRICT, WITHOUT ROWID;
CREATE TABLE traffic_warning (vm TEXT PRIMARY KEY, from_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE unused_disk (
  pool TEXT NOT NULL, path TEXT PRIMARY KEY, creator TEXT NOT NULL, size_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX unused_disk_creator ON unused_disk (creator);
CREATE TABLE update_mirror (one INTEGER PRIMARY KEY CHECK (one = 1), url TEXT NOT NULL) STRICT;
CREATE TABLE update_node (
  node TEXT PRIMARY KEY, state TEXT NOT NULL, request TEXT NOT NULL, is_rollback INTEGER NOT NULL,
  from_release TEXT NOT NULL, release TEXT NOT NULL, has_bundle INTEGER NOT NULL, step TEXT NOT NULL,
  code TEXT NOT NULL, why TEXT NOT NULL, turn_at_ms INTEGER NOT NULL, changed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE update_run (
  one INTEGER PRIMARY KEY CHECK (one = 1),
  id TEXT NOT NULL, revision INTEGER NOT NULL, state TEXT NOT NULL, is_rollback INTEGER NOT NULL,
  from_release TEXT NOT NULL, to_release TEXT NOT NULL, sha256 TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  url TEXT NOT NULL, origin TEXT NOT NULL, is_forced INTEGER NOT NULL, backup_to TEXT NOT NULL,
  backup TEXT NOT NULL, backup_operation TEXT NOT NULL, held_level INTEGER NOT NULL, held_until_ms INTEGER NOT NULL,
  code TEXT NOT NULL, why TEXT NOT NULL, started_at_ms INTEGER NOT NULL, changed_at_ms INTEGER NOT NULL
, is_held INTEGER NOT NULL DEFAULT 0) STRICT;
CREATE TABLE usage_change (kind TEXT NOT NULL, object TEXT NOT NULL, PRIMARY KEY (kind, object)) STRICT, WITHOUT ROWID;
CREATE TABLE usage_device (
  object TEXT NOT NULL, from_ms INTEGER NOT NULL, devices INTEGER NOT NULL, mappings TEXT NOT NULL,
  PRIMARY KEY (object, from_ms)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER usage_device_interval_deleted AFTER DELETE ON usage_interval BEGIN
  DELETE FROM usage_device WHERE object = old.object AND from_ms = old.from_ms;
END;
CREATE TABLE usage_interval (
  object TEXT NOT NULL, until_ms INTEGER NOT NULL, from_ms INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL,
  external_id TEXT NOT NULL, project TEXT NOT NULL, customer TEXT NOT NULL, plan TEXT NOT NULL,
  running INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, disk_bytes INTEGER NOT NULL,
  addresses INTEGER NOT NULL, snapshots INTEGER NOT NULL, snapshot_bytes INTEGER NOT NULL,
  backup_bytes INTEGER NOT NULL, PRIMARY KEY (object, until_ms)
) STRICT, WITHOUT ROWID;
CREATE INDEX usage_interval_customer ON usage_interval (customer, until_ms);
CREATE INDEX usage_interval_end ON usage_interval (until_ms);
CREATE INDEX usage_interval_project ON usage_interval (project, until_ms);
CREATE TABLE user (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, email TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer', 'none')),
  password_hash TEXT NOT NULL, must_change INTEGER NOT NULL, disabled INTEGER NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX user_order ON user (created_index, id);
CREATE TABLE user_data_draft (vm TEXT PRIMARY KEY, user_data TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE user_group (user TEXT NOT NULL, holder TEXT NOT NULL, PRIMARY KEY (user, holder)) STRICT, WITHOUT ROWID;
CREATE TRIGGER announcement_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM announcement WHERE vm = old.id;
END;
CREATE TRIGGER availability_vm_added AFTER INSERT ON vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_changed AFTER UPDATE OF node, project, generation, power, doomed ON vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_deleted AFTER DELETE ON vm WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER backup_vm_changed_project AFTER UPDATE OF project ON vm WHEN new.project <> old.project BEGIN
  UPDATE vm_backup SET project = new.project WHERE vm = new.id AND project = old.project
    AND NOT EXISTS (SELECT 1 FROM project p WHERE p.name = old.project AND p.customer IS NOT NULL
      AND p.customer IS NOT (SELECT customer FROM project WHERE name = new.project));
END;
CREATE TRIGGER backup_vm_deleted AFTER DELETE ON vm WHEN old.doomed <> '' BEGIN
  UPDATE vm_backup SET vm_deleted_at_ms = (SELECT ifnull(max(finished_at_ms), 0) FROM operation
    WHERE subject_id = old.id AND kind = 'vm.destroy' AND created_index > old.created_index
    AND generation = old.generation) WHERE vm = old.id;
END;
CREATE TRIGGER backup_vm_returned AFTER INSERT ON vm BEGIN
  UPDATE vm_backup SET vm_deleted_at_ms = 0 WHERE vm = new.id;
END;
CREATE TRIGGER customer_end_vm_added AFTER INSERT ON vm WHEN true BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = (SELECT customer FROM project WHERE name = new.project) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER customer_end_vm_moved AFTER UPDATE OF project ON vm WHEN new.project <> old.project BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = (SELECT customer FROM project WHERE name = new.project) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER expected_vm_switched AFTER UPDATE OF power ON vm BEGIN
  UPDATE expected_vm SET resumes = 0, is_held = is_held AND new.power = 'off',
    is_used = is_used OR new.power = 'on' OR (state = 'restored' AND old.power = 'on') WHERE vm = new.id;
END;
CREATE TRIGGER firewall_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM firewall WHERE vm = old.id;
  DELETE FROM firewall_found WHERE vm = old.id;
  DELETE FROM security_group_use WHERE vm = old.id;
END;
CREATE TRIGGER former_node_reached AFTER UPDATE OF node ON vm WHEN new.node <> old.node BEGIN
  DELETE FROM former_node WHERE vm = new.id AND node = new.node
    AND NOT EXISTS (SELECT 1 FROM vm_home WHERE vm = new.id AND node <> new.node);
END;
CREATE TRIGGER list_vm_added AFTER INSERT ON vm BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_changed AFTER UPDATE OF id, created_index, created_at_ms, name, project, node, generation, power, doomed, vcpu, memory_bytes,
  firmware, image, image_name, tags, external_id ON vm BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.id, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_deleted AFTER DELETE ON vm BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.id, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER migration_ended_with_vm AFTER DELETE ON vm BEGIN
  DELETE FROM vm_migration WHERE vm = old.id;
END;
CREATE TRIGGER owner_vm_added AFTER INSERT ON vm BEGIN
  DELETE FROM vm_owner WHERE vm = new.id AND customer IS NOT (SELECT customer FROM project WHERE name = new.project);
  INSERT INTO vm_owner (vm, customer) SELECT new.id, customer FROM project
    WHERE name = new.project AND customer IS NOT NULL ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER owner_vm_moved AFTER UPDATE OF project ON vm WHEN new.project <> old.project BEGIN
  DELETE FROM vm_owner WHERE vm = new.id AND customer IS NOT (SELECT customer FROM project WHERE name = new.project);
  INSERT INTO vm_owner (vm, customer) SELECT new.id, customer FROM project
    WHERE name = new.project AND customer IS NOT NULL ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_vm_changed AFTER UPDATE OF node, project, generation ON vm BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = new.id ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_changed AFTER UPDATE OF node, reboots, vcpu, memory_bytes, firmware, ssh_keys, user_data ON vm WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.id) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.id)) BEGIN
  INSERT INTO pause_check VALUES (new.id, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_defined AFTER UPDATE OF generation ON vm WHEN new.power = old.power AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.id) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.id)) BEGIN
  INSERT INTO pause_check VALUES (new.id, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_off AFTER UPDATE OF power ON vm WHEN EXISTS (SELECT 1 FROM vm_pause WHERE vm = new.id) AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.id) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.id)) BEGIN
  INSERT INTO pause_check VALUES (new.id, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pinning_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_pinning WHERE vm = old.id;
END;
CREATE TRIGGER placement_vm_added AFTER INSERT ON vm WHEN EXISTS (SELECT 1 FROM placement_rule) BEGIN
  INSERT INTO placement_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER placement_vm_changed AFTER UPDATE OF project, tags ON vm WHEN EXISTS (SELECT 1 FROM placement_rule) BEGIN
  INSERT INTO placement_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER replaced_copies_orphaned AFTER DELETE ON vm BEGIN
  UPDATE replica_replaced SET waits = 0 WHERE vm = old.id;
END;
CREATE TRIGGER replicated_vm_deleted AFTER DELETE ON vm BEGIN
  UPDATE replica SET removing = 1, keeps = 1 WHERE vm = old.id AND removing = 0;
END;
CREATE TRIGGER replicated_vm_moved AFTER UPDATE OF node ON vm WHEN new.node <> old.node BEGIN
  UPDATE replica SET booked = (node <> new.node) WHERE vm = new.id AND removing = 0;
END;
CREATE TRIGGER reserve_vm_changed AFTER UPDATE OF node, memory_bytes ON vm WHEN new.node <> old.node OR new.memory_bytes <> old.memory_bytes BEGIN
  DELETE FROM node_reserve WHERE node IN (SELECT node FROM replica WHERE vm = new.id);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (SELECT node FROM replica WHERE vm = new.id) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER schedule_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM schedule WHERE vm = old.id;
END;
CREATE TRIGGER snapshot_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM snapshot WHERE vm = old.id;
END;
CREATE TRIGGER start_order_vm_added AFTER INSERT ON vm WHEN EXISTS (SELECT 1 FROM start_order) BEGIN
  INSERT INTO start_order_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER start_order_vm_changed AFTER UPDATE OF name, project ON vm WHEN EXISTS (SELECT 1 FROM start_order) BEGIN
  INSERT INTO start_order_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_vm_added AFTER INSERT ON vm WHEN EXISTS (SELECT 1 FROM project p
    JOIN customer c ON c.id = p.customer WHERE p.name = new.project AND c.suspended_at_ms > 0) BEGIN
  INSERT INTO suspension_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_vm_changed AFTER UPDATE OF power, stop_mode, stop_by_ms, project ON vm
WHEN new.project <> old.project OR EXISTS (SELECT 1 FROM vm_suspension WHERE vm = new.id) BEGIN
  INSERT INTO suspension_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_backup_run_moved AFTER UPDATE OF name, project ON vm BEGIN
  INSERT INTO usage_change SELECT 'backup', id FROM backup_run WHERE vm = new.id ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_external_id_changed AFTER UPDATE OF external_id ON vm WHEN new.external_id <> old.external_id BEGIN
  INSERT INTO usage_change SELECT 'backup', id FROM vm_backup WHERE vm = new.id AND policy = '' ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_added AFTER INSERT ON vm WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_changed AFTER UPDATE OF name, external_id, project, vcpu, memory_bytes, doomed ON vm WHEN new.name <> old.name OR new.external_id <> old.external_id OR new.project <> old.project OR new.vcpu <> old.vcpu OR new.memory_bytes <> old.memory_bytes OR new.doomed <> old.doomed BEGIN
  INSERT INTO usage_change VALUES ('vm', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_deleted AFTER DELETE ON vm WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER user_data_draft_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM user_data_draft WHERE vm = old.id;
END;
CREATE TRIGGER vm_fate_deleted AFTER DELETE ON vm
WHEN old.doomed <> '' AND EXISTS (SELECT 1 FROM backup_key) AND old.id NOT IN (SELECT vm FROM expected_vm WHERE state = 'missing')
  AND NOT EXISTS (SELECT 1 FROM selftest_object WHERE id = old.id)
  AND (EXISTS (SELECT 1 FROM operation WHERE subject_id = old.id AND kind = 'vm.destroy'
    AND created_index > old.created_index AND generation = old.generation)
    OR EXISTS (SELECT 1 FROM vm_fate WHERE vm = old.id AND undone_by = old.created_index)) BEGIN
  INSERT INTO vm_fate
  VALUES (old.id, max((SELECT at_ms FROM machine_state), (SELECT ifnull(max(finished_at_ms), 0) FROM operation WHERE subject_id = old.id AND kind = 'vm.destroy'
    AND created_index > old.created_index AND generation = old.generation),
    (SELECT ifnull(max(at_ms), 0) + 1 FROM vm_fate WHERE vm = old.id),
    (SELECT ifnull(max(at_ms), 0) + 1 FROM vm_record WHERE vm = old.id),
    (SELECT ifnull(max(taken_at_ms), 0) + 1 FROM vm_backup WHERE vm = old.id)),
    1, ifnull((SELECT restored_at_ms / 1000 FROM cluster_restore), 0), 0)
  ON CONFLICT DO UPDATE SET at_ms = excluded.at_ms, is_deleted = excluded.is_deleted,
    line_s = excluded.line_s, undone_by = excluded.undone_by;
END;
CREATE TRIGGER vm_fate_returned AFTER INSERT ON vm
WHEN EXISTS (SELECT 1 FROM vm_fate WHERE vm = new.id AND is_deleted)
  OR EXISTS (SELECT 1 FROM vm_record WHERE vm = new.id AND is_deleted) BEGIN
  INSERT INTO vm_fate VALUES (new.id, max((SELECT at_ms FROM machine_state),
    (SELECT ifnull(max(at_ms), 0) + 1 FROM vm_fate WHERE vm = new.id),
    (SELECT ifnull(max(at_ms), 0) + 1 FROM vm_record WHERE vm = new.id),
    (SELECT ifnull(max(taken_at_ms), 0) + 1 FROM vm_backup WHERE vm = new.id)), 0, ifnull((SELECT restored_at_ms / 1000 FROM cluster_restore), 0),
    new.created_index * EXISTS (SELECT 1 FROM vm_fate f WHERE vm = new.id AND is_deleted
      AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = new.id AND taken_at_ms > f.at_ms)))
  ON CONFLICT DO UPDATE SET at_ms = excluded.at_ms, is_deleted = excluded.is_deleted,
    line_s = excluded.line_s, undone_by = excluded.undone_by;
END;
CREATE TRIGGER vm_home_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_home WHERE vm = old.id;
END;
CREATE TRIGGER vm_load_added AFTER INSERT ON vm BEGIN
  INSERT INTO node_load VALUES (new.node, new.memory_bytes, new.vcpu, 1) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus, vms = vms + 1;
END;
CREATE TRIGGER vm_load_moved AFTER UPDATE OF node, memory_bytes, vcpu ON vm BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu, vms = vms - 1
    WHERE node = old.node;
  INSERT INTO node_load VALUES (new.node, new.memory_bytes, new.vcpu, 1) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus, vms = vms + 1;
  UPDATE pool_load SET booked_bytes = booked_bytes
      - (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk WHERE vm = new.id AND vm_disk.pool = pool_load.pool)
    WHERE node = old.node;
  INSERT INTO pool_load SELECT pool, new.node, sum(size_bytes) FROM vm_disk WHERE vm = new.id GROUP BY pool
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER vm_load_removed AFTER DELETE ON vm BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu, vms = vms - 1
    WHERE node = old.node;
END;
CREATE TRIGGER vm_origin_started AFTER UPDATE OF power ON vm WHEN new.power = 'on' BEGIN
  UPDATE vm_origin SET has_run = 1 WHERE vm = new.id AND NOT has_run;
END;
CREATE TRIGGER vm_parts_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_task WHERE vm = old.id;
  DELETE FROM vm_option WHERE vm = old.id;
  DELETE FROM vm_restart WHERE vm = old.id;
END;
CREATE TRIGGER vm_processor_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_processor WHERE vm = old.id;
END;
CREATE TABLE vm (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, project TEXT NOT NULL,
  node TEXT NOT NULL, generation INTEGER NOT NULL, power TEXT NOT NULL CHECK (power IN ('on', 'off')),
  stop_mode TEXT NOT NULL, stop_by_ms INTEGER NOT NULL, reboots INTEGER NOT NULL, reboot_force INTEGER NOT NULL,
  doomed TEXT NOT NULL CHECK (doomed IN ('', 'keep', 'purge')),
  adopted INTEGER NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, firmware TEXT NOT NULL,
  image TEXT NOT NULL, image_name TEXT NOT NULL, ssh_keys TEXT NOT NULL, user_data TEXT NOT NULL,
  tags TEXT NOT NULL, notes TEXT NOT NULL, external_id TEXT NOT NULL, created_at_ms INTEGER NOT NULL
, anti_affinity TEXT NOT NULL DEFAULT '', anti_affinity_soft INTEGER NOT NULL DEFAULT 0) STRICT, WITHOUT ROWID;
CREATE INDEX vm_by_name ON vm (name, id);
CREATE INDEX vm_external_id ON vm (external_id) WHERE external_id <> '';
CREATE INDEX vm_group ON vm (project, anti_affinity, name, id) WHERE anti_affinity <> '';
CREATE UNIQUE INDEX vm_name ON vm (project, name);
CREATE INDEX vm_node ON vm (node, name, id);
CREATE INDEX vm_order ON vm (created_index, id);
CREATE TRIGGER backup_between_owners BEFORE UPDATE OF project ON vm_backup
WHEN (SELECT customer FROM project WHERE name = old.project) IS NULL AND EXISTS (
  SELECT 1 FROM project p CROSS JOIN usage_interval u WHERE p.name = new.project AND u.object = old.vm
    AND u.customer <> '' AND u.customer <> p.customer)
BEGIN SELECT RAISE(IGNORE); END;
CREATE TRIGGER backup_purge_ended AFTER UPDATE OF deleter ON vm_backup WHEN new.deleter = '' BEGIN
  DELETE FROM vm_backup WHERE id = new.id AND EXISTS (SELECT 1 FROM deleted_backup WHERE id = new.id);
END;
CREATE TRIGGER customer_end_backup_added AFTER INSERT ON vm_backup WHEN true BEGIN
  INSERT INTO customer_end_check SELECT customer FROM customer_end WHERE customer = (SELECT customer FROM project WHERE name = new.project) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER deleted_vm_got_backup AFTER INSERT ON vm_backup WHEN EXISTS (SELECT 1 FROM vm_fate f WHERE vm = new.vm AND is_deleted
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = new.vm AND taken_at_ms > f.at_ms)) BEGIN
  INSERT INTO vm_record_due SELECT DISTINCT * FROM (
    SELECT d.id AS destination, iif(d.kind = 'local' AND d.settings ->> 'shared' IS NOT 1, b.node, '') AS node,
      new.vm, b.key FROM (SELECT new.destination AS destination, new.node AS node, new.key AS key, new.cluster AS cluster) b JOIN destination d ON d.id = b.destination JOIN backup_key k ON k.id = b.key
    WHERE k.origin = 'joined' OR instr((SELECT incarnation FROM machine_state) || '-r', b.cluster || '-r') = 1
  ) place WHERE NOT EXISTS (SELECT 1 FROM vm_record r JOIN vm_fate USING (vm, at_ms, is_deleted)
    WHERE r.vm = new.vm AND (r.destination, r.node, r.key) = (place.destination, place.node, place.key))
  ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER deleted_vm_got_node AFTER UPDATE OF node ON vm_backup WHEN EXISTS (SELECT 1 FROM vm_fate f WHERE vm = new.vm AND is_deleted
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = new.vm AND taken_at_ms > f.at_ms)) BEGIN
  INSERT INTO vm_record_due SELECT DISTINCT * FROM (
    SELECT d.id AS destination, iif(d.kind = 'local' AND d.settings ->> 'shared' IS NOT 1, b.node, '') AS node,
      new.vm, b.key FROM (SELECT new.destination AS destination, new.node AS node, new.key AS key, new.cluster AS cluster) b JOIN destination d ON d.id = b.destination JOIN backup_key k ON k.id = b.key
    WHERE k.origin = 'joined' OR instr((SELECT incarnation FROM machine_state) || '-r', b.cluster || '-r') = 1
  ) place WHERE NOT EXISTS (SELECT 1 FROM vm_record r JOIN vm_fate USING (vm, at_ms, is_deleted)
    WHERE r.vm = new.vm AND (r.destination, r.node, r.key) = (place.destination, place.node, place.key))
  ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER deleted_vm_lost_backup AFTER DELETE ON vm_backup BEGIN DELETE FROM deleted_vm WHERE vm = old.vm AND NOT was_suspended
  AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE vm = old.vm)
  AND NOT EXISTS (SELECT 1 FROM deleted_backup WHERE vm = old.vm); END;
CREATE TRIGGER full_read_unlisted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_full_read WHERE backup = old.id;
END;
CREATE TRIGGER place_unlisted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_place WHERE id = old.id AND NOT EXISTS (SELECT 1 FROM deleted_backup WHERE id = old.id);
END;
CREATE TRIGGER repository_emptied AFTER DELETE ON vm_backup BEGIN
  DELETE FROM repository_schedule WHERE destination = old.destination AND repository = old.repository
  AND NOT EXISTS (SELECT 1 FROM vm_backup b
    WHERE b.destination = old.destination AND b.repository = old.repository AND place IN ('', b.node));
END;
CREATE TRIGGER tested_backup_deleted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM restore_test WHERE backup = old.id;
  DELETE FROM restore_test_status WHERE vm = old.vm AND destination = old.destination
  AND NOT EXISTS (SELECT 1 FROM vm_backup b WHERE b.vm = old.vm AND +b.destination = old.destination);
END;
CREATE TRIGGER usage_vm_backup_added AFTER INSERT ON vm_backup WHEN new.policy = '' BEGIN
  INSERT INTO usage_change VALUES ('backup', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_backup_changed AFTER UPDATE OF project, deleter, policy ON vm_backup WHEN new.project <> old.project OR new.deleter <> old.deleter OR new.policy <> old.policy BEGIN
  INSERT INTO usage_change VALUES ('backup', new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_backup_deleted AFTER DELETE ON vm_backup WHEN old.policy = '' BEGIN
  INSERT INTO usage_change VALUES ('backup', old.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER wished_backup_deleted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_wish WHERE backup = old.id;
END;
CREATE TABLE vm_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, vm_name TEXT NOT NULL, project TEXT NOT NULL,
  cluster TEXT NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL, key TEXT NOT NULL, snapshot TEXT NOT NULL,
  node TEXT NOT NULL, policy TEXT NOT NULL, taken_at_ms INTEGER NOT NULL, consistency TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, read_bytes INTEGER NOT NULL DEFAULT 0, sent_bytes INTEGER NOT NULL DEFAULT 0,
  frozen_ms INTEGER NOT NULL DEFAULT 0, duration_ms INTEGER NOT NULL DEFAULT 0, protected INTEGER NOT NULL DEFAULT 0,
  verified_at_ms INTEGER NOT NULL DEFAULT 0, damage TEXT NOT NULL DEFAULT '', deleter TEXT NOT NULL DEFAULT '',
  spec TEXT NOT NULL
, vm_deleted_at_ms INTEGER NOT NULL DEFAULT 0) STRICT;
CREATE INDEX vm_backup_damaged ON vm_backup (vm) WHERE damage <> '';
CREATE INDEX vm_backup_deleter ON vm_backup (deleter) WHERE deleter <> '';
CREATE INDEX vm_backup_name ON vm_backup (vm_name, vm);
CREATE INDEX vm_backup_of_deleted_vm ON vm_backup (policy, vm_deleted_at_ms, id) WHERE vm_deleted_at_ms > 0;
CREATE INDEX vm_backup_order ON vm_backup (created_index, id);
CREATE INDEX vm_backup_project ON vm_backup (project);
CREATE INDEX vm_backup_repository ON vm_backup (destination, repository);
CREATE INDEX vm_backup_time ON vm_backup (taken_at_ms, id);
CREATE INDEX vm_backup_vm ON vm_backup (vm, taken_at_ms, id);
CREATE TABLE vm_crash (vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_default (
  scope TEXT NOT NULL, owner TEXT NOT NULL, pool TEXT NOT NULL, network TEXT NOT NULL, firewall TEXT NOT NULL,
  protection TEXT NOT NULL, one TEXT NOT NULL DEFAULT '1', PRIMARY KEY (scope, owner)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER list_vm_delete_protection_added AFTER INSERT ON vm_delete_protection BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_delete_protection_changed AFTER UPDATE OF vm ON vm_delete_protection BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_delete_protection_deleted AFTER DELETE ON vm_delete_protection BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_delete_protection (vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_deletion (
  vm TEXT PRIMARY KEY, project TEXT NOT NULL, at_ms INTEGER NOT NULL, purge_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_deletion_time ON vm_deletion (at_ms);
CREATE TRIGGER passthrough_added AFTER INSERT ON vm_device BEGIN
  INSERT INTO device_check VALUES (new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_removed AFTER DELETE ON vm_device BEGIN
  INSERT INTO device_check VALUES (old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_device_added AFTER INSERT ON vm_device WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_device_changed AFTER UPDATE ON vm_device WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_device_deleted AFTER DELETE ON vm_device WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_device_added AFTER INSERT ON vm_device BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_device_deleted AFTER DELETE ON vm_device BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_device (
  vm TEXT NOT NULL, n INTEGER NOT NULL, mapping TEXT NOT NULL, hardware_id TEXT NOT NULL, network TEXT NOT NULL,
  mac TEXT NOT NULL, from_plan INTEGER NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_device_mac ON vm_device (mac);
CREATE INDEX vm_device_mapping ON vm_device (mapping);
CREATE TRIGGER availability_vm_disk_added AFTER INSERT ON vm_disk WHEN EXISTS (SELECT 1 FROM shared_pool) BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_disk_changed AFTER UPDATE OF pool ON vm_disk WHEN EXISTS (SELECT 1 FROM shared_pool) BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_disk_deleted AFTER DELETE ON vm_disk WHEN EXISTS (SELECT 1 FROM shared_pool) BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_disk_added AFTER INSERT ON vm_disk BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_disk_changed AFTER UPDATE OF vm, size_bytes ON vm_disk BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_disk_deleted AFTER DELETE ON vm_disk BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_disk_added AFTER INSERT ON vm_disk WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_disk_changed AFTER UPDATE ON vm_disk WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_disk_deleted AFTER DELETE ON vm_disk WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_disk_added AFTER INSERT ON vm_disk WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_disk_changed AFTER UPDATE OF size_bytes ON vm_disk WHEN new.size_bytes <> old.size_bytes BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_disk_deleted AFTER DELETE ON vm_disk WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER vm_disk_booked AFTER INSERT ON vm_disk BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM vm WHERE id = new.vm
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER vm_disk_freed AFTER DELETE ON vm_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM vm WHERE id = old.vm);
END;
CREATE TRIGGER vm_disk_resized AFTER UPDATE OF pool, size_bytes ON vm_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM vm WHERE id = old.vm);
  INSERT INTO pool_load SELECT new.pool, node, new.size_bytes FROM vm WHERE id = new.vm
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TABLE vm_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL, format TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, image TEXT NOT NULL, image_format TEXT NOT NULL, full_copy INTEGER NOT NULL,
  PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_disk_path ON vm_disk (path);
CREATE INDEX vm_disk_pool ON vm_disk (pool);
CREATE TABLE vm_excluded_disk (vm TEXT NOT NULL, n INTEGER NOT NULL, PRIMARY KEY (vm, n)) STRICT, WITHOUT ROWID;
CREATE TABLE vm_export (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, node TEXT NOT NULL, type TEXT NOT NULL,
  file TEXT NOT NULL, size_bytes INTEGER NOT NULL, consistency TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_export_vm ON vm_export (vm);
CREATE TABLE vm_extra (
  vm TEXT PRIMARY KEY, addresses INTEGER NOT NULL, disk_gb INTEGER NOT NULL, traffic_gb INTEGER NOT NULL,
  backups INTEGER NOT NULL, base_disk_gb INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER vm_fate_added AFTER INSERT ON vm_fate BEGIN
  INSERT INTO vm_record_due SELECT DISTINCT * FROM (
    SELECT d.id AS destination, iif(d.kind = 'local' AND d.settings ->> 'shared' IS NOT 1, b.node, '') AS node,
      new.vm, b.key FROM (SELECT destination, node, key, cluster FROM vm_backup WHERE vm = new.vm
    UNION SELECT destination, listed_row ->> 'node', key, listed_row ->> 'cluster' FROM deleted_backup WHERE vm = new.vm
    UNION SELECT destination, node, key, cluster FROM vm_record WHERE vm = new.vm) b JOIN destination d ON d.id = b.destination JOIN backup_key k ON k.id = b.key
    WHERE k.origin = 'joined' OR instr((SELECT incarnation FROM machine_state) || '-r', b.cluster || '-r') = 1
  ) place WHERE NOT EXISTS (SELECT 1 FROM vm_record r JOIN vm_fate USING (vm, at_ms, is_deleted)
    WHERE r.vm = new.vm AND (r.destination, r.node, r.key) = (place.destination, place.node, place.key))
  ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER vm_fate_changed AFTER UPDATE ON vm_fate BEGIN
  INSERT INTO vm_record_due SELECT DISTINCT * FROM (
    SELECT d.id AS destination, iif(d.kind = 'local' AND d.settings ->> 'shared' IS NOT 1, b.node, '') AS node,
      new.vm, b.key FROM (SELECT destination, node, key, cluster FROM vm_backup WHERE vm = new.vm
    UNION SELECT destination, listed_row ->> 'node', key, listed_row ->> 'cluster' FROM deleted_backup WHERE vm = new.vm
    UNION SELECT destination, node, key, cluster FROM vm_record WHERE vm = new.vm) b JOIN destination d ON d.id = b.destination JOIN backup_key k ON k.id = b.key
    WHERE k.origin = 'joined' OR instr((SELECT incarnation FROM machine_state) || '-r', b.cluster || '-r') = 1
  ) place WHERE NOT EXISTS (SELECT 1 FROM vm_record r JOIN vm_fate USING (vm, at_ms, is_deleted)
    WHERE r.vm = new.vm AND (r.destination, r.node, r.key) = (place.destination, place.node, place.key))
  ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_fate (
  vm TEXT PRIMARY KEY, at_ms INTEGER NOT NULL, is_deleted INTEGER NOT NULL, line_s INTEGER NOT NULL,
  undone_by INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_foreign (
  node TEXT NOT NULL, id TEXT NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL, state TEXT NOT NULL,
  vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL, firmware TEXT NOT NULL, disks TEXT NOT NULL,
  nics TEXT NOT NULL, generation INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (node, id)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_vm_found_added AFTER INSERT ON vm_found WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_found_changed AFTER UPDATE OF state, reason ON vm_found WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_found_deleted AFTER DELETE ON vm_found WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER ha_running AFTER INSERT ON vm_found WHEN new.state = 'running' BEGIN
  UPDATE ha_decision SET running_at_ms = new.at_ms WHERE action = 'failover' AND running_at_ms = 0
    AND number = (SELECT max(number) FROM ha_decision WHERE vm = new.vm);
END;
CREATE TRIGGER ha_started AFTER INSERT ON vm_found WHEN new.state = 'running' BEGIN
  UPDATE ha_vm SET start_moves = 0 WHERE vm = new.vm AND start_moves > 0;
END;
CREATE TRIGGER list_vm_found_added AFTER INSERT ON vm_found BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_found_changed AFTER UPDATE OF vm, state, reason, generation, acceleration, agent, problem_code ON vm_found BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_found_deleted AFTER DELETE ON vm_found BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_found_added AFTER INSERT ON vm_found WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_found_changed AFTER UPDATE ON vm_found WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_found_deleted AFTER DELETE ON vm_found WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_creation_reported AFTER INSERT ON vm_found WHEN new.generation = 0 AND new.problem_code <> '' OR EXISTS (SELECT 1 FROM usage_interval
  WHERE object = new.vm AND until_ms = 253402300800000 AND kind <> 'vm') BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_found_added AFTER INSERT ON vm_found WHEN (new.state IN ('running', 'paused')) IS NOT
  (SELECT running FROM usage_interval WHERE object = new.vm AND until_ms = 253402300800000) BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_found_changed AFTER UPDATE OF state ON vm_found WHEN new.state <> old.state BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_found_deleted AFTER DELETE ON vm_found WHEN (old.state IN ('running', 'paused')) IS NOT
  (SELECT running FROM usage_interval WHERE object = old.vm AND until_ms = 253402300800000) BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER vm_crashed AFTER INSERT ON vm_found
WHEN new.state = 'crashed' AND EXISTS (SELECT 1 FROM vm WHERE id = new.vm AND power = 'on') BEGIN
  INSERT OR REPLACE INTO vm_crash VALUES (new.vm, new.at_ms);
END;
CREATE TABLE vm_found (
  vm TEXT PRIMARY KEY, state TEXT NOT NULL, reason TEXT NOT NULL, generation INTEGER NOT NULL,
  reboots INTEGER NOT NULL, acceleration TEXT NOT NULL, agent INTEGER NOT NULL, problem_code TEXT NOT NULL,
  problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_handover (vm TEXT PRIMARY KEY, needs_connection INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER hibernation_booked AFTER INSERT ON vm_hibernation BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER hibernation_freed AFTER DELETE ON vm_hibernation BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_hibernation (
  vm TEXT PRIMARY KEY, by_operator INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, generation INTEGER NOT NULL, fingerprint TEXT NOT NULL, processor TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_home (vm TEXT PRIMARY KEY, node TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_leftover (
  node TEXT NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, generation INTEGER NOT NULL, disks TEXT NOT NULL,
  moved INTEGER NOT NULL, PRIMARY KEY (node, vm)
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_list (
  id TEXT PRIMARY KEY, id_start TEXT NOT NULL, created_index INTEGER NOT NULL, created_at_ms INTEGER NOT NULL,
  vcpu INTEGER NOT NULL, memory_mb INTEGER NOT NULL, disk_gb INTEGER NOT NULL, agent INTEGER NOT NULL,
  suspended INTEGER NOT NULL, restart_needed INTEGER NOT NULL, delete_protection INTEGER NOT NULL,
  state TEXT NOT NULL, last_state TEXT NOT NULL, reason TEXT NOT NULL, desired TEXT NOT NULL, firmware TEXT NOT NULL,
  acceleration TEXT NOT NULL, name TEXT NOT NULL, project_name TEXT NOT NULL, customer_name TEXT NOT NULL,
  node_name TEXT NOT NULL, image_name TEXT NOT NULL, plan TEXT NOT NULL, networks TEXT NOT NULL, tags TEXT NOT NULL,
  external_id TEXT NOT NULL, macs TEXT NOT NULL, addresses TEXT NOT NULL, address_order TEXT NOT NULL
) STRICT;
CREATE INDEX vm_list_acceleration ON vm_list (acceleration, id_start, created_index);
CREATE INDEX vm_list_address_order ON vm_list (address_order, id_start, created_index);
CREATE INDEX vm_list_addresses ON vm_list (addresses, id_start, created_index);
CREATE INDEX vm_list_agent ON vm_list (agent, id_start, created_index);
CREATE INDEX vm_list_created_at_ms ON vm_list (created_at_ms, id_start, created_index);
CREATE INDEX vm_list_created_index ON vm_list (created_index, id_start);
CREATE INDEX vm_list_customer_name ON vm_list (customer_name, id_start, created_index);
CREATE INDEX vm_list_delete_protection ON vm_list (delete_protection, id_start, created_index);
CREATE INDEX vm_list_desired ON vm_list (desired, id_start, created_index);
CREATE INDEX vm_list_disk_gb ON vm_list (disk_gb, id_start, created_index);
CREATE INDEX vm_list_external_id ON vm_list (external_id, id_start, created_index);
CREATE INDEX vm_list_firmware ON vm_list (firmware, id_start, created_index);
CREATE INDEX vm_list_image_name ON vm_list (image_name, id_start, created_index);
CREATE INDEX vm_list_macs ON vm_list (macs, id_start, created_index);
CREATE INDEX vm_list_memory_mb ON vm_list (memory_mb, id_start, created_index);
CREATE INDEX vm_list_name ON vm_list (name, id_start, created_index);
CREATE INDEX vm_list_networks ON vm_list (networks, id_start, created_index);
CREATE INDEX vm_list_node_name ON vm_list (node_name, id_start, created_index);
CREATE INDEX vm_list_plan ON vm_list (plan, id_start, created_index);
CREATE INDEX vm_list_project_name ON vm_list (project_name, id_start, created_index);
CREATE INDEX vm_list_reason ON vm_list (reason, id_start, created_index);
CREATE INDEX vm_list_restart_needed ON vm_list (restart_needed, id_start, created_index);
CREATE INDEX vm_list_state ON vm_list (state, id_start, created_index);
CREATE INDEX vm_list_suspended ON vm_list (suspended, id_start, created_index);
CREATE INDEX vm_list_tags ON vm_list (tags, id_start, created_index);
CREATE INDEX vm_list_unsettled ON vm_list (node_name) WHERE last_state <> state;
CREATE INDEX vm_list_vcpu ON vm_list (vcpu, id_start, created_index);
CREATE TABLE vm_list_change (
  kind TEXT NOT NULL, id TEXT NOT NULL, name_before TEXT NOT NULL, PRIMARY KEY (kind, id)
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_location (vm TEXT PRIMARY KEY, location TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER handover_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_handover WHERE vm = old.vm;
END;
CREATE TRIGGER migration_booked AFTER INSERT ON vm_migration BEGIN
  INSERT INTO node_load VALUES (new.target, new.memory_bytes, new.vcpu, 0) ON CONFLICT DO UPDATE SET
    memory_bytes = memory_bytes + excluded.memory_bytes, vcpus = vcpus + excluded.vcpus;
  INSERT INTO pool_load VALUES (new.pool, new.target, new.disk_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_disks_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_migration_disk WHERE vm = old.vm;
END;
CREATE TRIGGER migration_files_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_migration_file WHERE vm = old.vm;
END;
CREATE TRIGGER migration_released AFTER DELETE ON vm_migration BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu
    WHERE node = old.target;
  UPDATE pool_load SET booked_bytes = booked_bytes - old.disk_bytes WHERE pool = old.pool AND node = old.target;
END;
CREATE TRIGGER passthrough_move_begun AFTER INSERT ON vm_migration BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = new.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER passthrough_move_ended AFTER DELETE ON vm_migration BEGIN
  INSERT INTO device_check SELECT vm FROM vm_device WHERE vm = old.vm ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_migration_ended AFTER DELETE ON vm_migration
WHEN EXISTS (SELECT 1 FROM vm_pause WHERE vm = old.vm) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 1) ON CONFLICT DO UPDATE SET has_moved = 1;
END;
CREATE TRIGGER pinning_migration_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_pinning WHERE vm = old.vm AND node NOT IN (SELECT node FROM vm WHERE id = old.vm
    UNION SELECT target FROM vm_migration WHERE vm = old.vm UNION SELECT node FROM replica WHERE vm = old.vm);
END;
CREATE TRIGGER reserve_migration_added AFTER INSERT ON vm_migration BEGIN
  DELETE FROM node_reserve WHERE node IN (new.target);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (new.target) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER reserve_migration_deleted AFTER DELETE ON vm_migration BEGIN
  DELETE FROM node_reserve WHERE node IN (old.target);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (old.target) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TABLE vm_migration (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, source TEXT NOT NULL, target TEXT NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('preparing', 'copying')), pool TEXT NOT NULL, port INTEGER NOT NULL,
  root TEXT NOT NULL, detect_zeroes INTEGER NOT NULL, bandwidth_mib_s INTEGER NOT NULL, cancelled INTEGER NOT NULL,
  memory_bytes INTEGER NOT NULL, vcpu INTEGER NOT NULL, disk_bytes INTEGER NOT NULL, at_ms INTEGER NOT NULL
, is_offline INTEGER NOT NULL DEFAULT 0) STRICT, WITHOUT ROWID;
CREATE TRIGGER migration_disk_booked AFTER INSERT ON vm_migration_disk BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_disk_released AFTER DELETE ON vm_migration_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TABLE vm_migration_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, booked_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER migration_file_booked AFTER INSERT ON vm_migration_file BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_file_released AFTER DELETE ON vm_migration_file BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TABLE vm_migration_file (
  vm TEXT NOT NULL, path TEXT NOT NULL, new_path TEXT NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, image TEXT NOT NULL, PRIMARY KEY (vm, path)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_vm_nic_added AFTER INSERT ON vm_nic WHEN EXISTS (SELECT 1 FROM lost_uplink) BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_nic_changed AFTER UPDATE OF network ON vm_nic WHEN EXISTS (SELECT 1 FROM lost_uplink) BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_nic_deleted AFTER DELETE ON vm_nic WHEN EXISTS (SELECT 1 FROM lost_uplink) BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_nic_added AFTER INSERT ON vm_nic BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_nic_changed AFTER UPDATE OF vm, n, network, mac, address ON vm_nic BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_nic_deleted AFTER DELETE ON vm_nic BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_nic_added AFTER INSERT ON vm_nic WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_nic_changed AFTER UPDATE ON vm_nic WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_nic_deleted AFTER DELETE ON vm_nic WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER port_forward_nic_deleted AFTER DELETE ON vm_nic BEGIN
  DELETE FROM port_forward WHERE vm = old.vm AND nic = old.n;
END;
CREATE TRIGGER port_forward_range_nic_deleted AFTER DELETE ON vm_nic BEGIN
  DELETE FROM port_forward_range WHERE vm = old.vm AND nic = old.n;
END;
CREATE TABLE vm_nic (
  vm TEXT NOT NULL, n INTEGER NOT NULL, network TEXT NOT NULL, mac TEXT NOT NULL UNIQUE, address TEXT NOT NULL,
  tap TEXT NOT NULL, bridge TEXT NOT NULL DEFAULT '', PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_list_primary_address ON vm_nic (address);
CREATE INDEX vm_nic_network ON vm_nic (network);
CREATE TRIGGER list_vm_option_added AFTER INSERT ON vm_option BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_option_changed AFTER UPDATE OF vm, options ON vm_option BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_option_deleted AFTER DELETE ON vm_option BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_option_added AFTER INSERT ON vm_option WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_option_changed AFTER UPDATE ON vm_option WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_option_deleted AFTER DELETE ON vm_option WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER placement_options_stored AFTER INSERT ON vm_option WHEN EXISTS (SELECT 1 FROM placement_rule) BEGIN
  INSERT INTO placement_check VALUES (new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_option_added AFTER INSERT ON vm_option WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_option_deleted AFTER DELETE ON vm_option WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_option (vm TEXT PRIMARY KEY, options TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE vm_origin (
  vm TEXT PRIMARY KEY, taken_at_ms INTEGER NOT NULL, restored_at_ms INTEGER NOT NULL, is_created INTEGER NOT NULL,
  has_run INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER owner_left AFTER DELETE ON vm_owner BEGIN
  UPDATE vm SET ssh_keys = '[]', user_data = '' WHERE id = old.vm;
  DELETE FROM user_data_draft WHERE vm = old.vm;
  UPDATE vm_task SET task = json_remove(task, '$.ssh_keys')
    WHERE vm = old.vm AND kind IN ('vm.rebuild', 'vm.replicated-rebuild');
END;
CREATE TRIGGER owner_left_secrets AFTER DELETE ON vm_owner BEGIN
  DELETE FROM root_password WHERE vm = old.vm;
  UPDATE snapshot_system SET user_data = '', system = json_set(system, '$.columns.ssh_keys', '[]') WHERE vm = old.vm;
END;
CREATE TABLE vm_owner (
  vm TEXT PRIMARY KEY, customer TEXT NOT NULL, since_index INTEGER NOT NULL DEFAULT 0,
  since_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_owner_customer ON vm_owner (customer);
CREATE INDEX vm_owner_new ON vm_owner (since_index) WHERE since_index = 0;
CREATE TABLE vm_pause (
  vm TEXT PRIMARY KEY, by_operator INTEGER NOT NULL, reboots INTEGER NOT NULL, moved_generation INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER reserve_pages_booked AFTER INSERT ON vm_pinning WHEN new.huge_bytes > 0 BEGIN
  DELETE FROM node_reserve WHERE node IN (new.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (new.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TRIGGER reserve_pages_released AFTER DELETE ON vm_pinning WHEN old.huge_bytes > 0 BEGIN
  DELETE FROM node_reserve WHERE node IN (old.node);
  INSERT INTO node_reserve SELECT node, max(largest) AS node_bytes, max(total) AS domain_bytes FROM (
  SELECT node, max(bytes) AS largest, sum(bytes) AS total FROM (SELECT r.node, vm.node AS source,
    CASE WHEN d.domain IS NOT NULL AND d.domain IS NOT own.domain THEN 'domain ' || d.domain ELSE vm.node END AS unit,
    sum(vm.memory_bytes - ifnull(p.huge_bytes, 0)) AS bytes
  FROM replica r JOIN vm ON vm.id = r.vm LEFT JOIN vm_pinning p ON p.vm = r.vm AND p.node = r.node
  LEFT JOIN node_domain d ON d.node = vm.node LEFT JOIN node_domain own ON own.node = r.node
  WHERE r.node IN (old.node) AND r.removing = 0 AND r.node <> vm.node
    AND NOT EXISTS (SELECT 1 FROM vm_migration m WHERE m.vm = r.vm AND m.target = r.node)
  GROUP BY r.node, vm.node) GROUP BY node, unit) GROUP BY node;
END;
CREATE TABLE vm_pinning (
  vm TEXT NOT NULL, node TEXT NOT NULL, pinning TEXT NOT NULL, memory_bytes INTEGER NOT NULL,
  huge_bytes INTEGER NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_pinning_node ON vm_pinning (node);
CREATE TRIGGER pause_vm_processor_added AFTER INSERT ON vm_processor WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_processor_changed AFTER UPDATE ON vm_processor WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = new.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = new.vm)) BEGIN
  INSERT INTO pause_check VALUES (new.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_vm_processor_deleted AFTER DELETE ON vm_processor WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_processor (
  vm TEXT PRIMARY KEY, cpu_model TEXT NOT NULL, machine_type TEXT NOT NULL, observed TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE vm_record (
  destination TEXT NOT NULL, node TEXT NOT NULL, file TEXT NOT NULL, key TEXT NOT NULL, vm TEXT NOT NULL,
  cluster TEXT NOT NULL, line_s INTEGER NOT NULL, at_ms INTEGER NOT NULL, is_deleted INTEGER NOT NULL,
  PRIMARY KEY (destination, node, file)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_record_vm ON vm_record (vm);
CREATE TABLE vm_record_due (
  destination TEXT NOT NULL, node TEXT NOT NULL, vm TEXT NOT NULL, key TEXT NOT NULL,
  PRIMARY KEY (destination, node, vm, key)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_record_due_vm ON vm_record_due (vm);
CREATE TABLE vm_recovered (
  node TEXT NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, generation INTEGER NOT NULL, at_ms INTEGER NOT NULL,
  backup_at_ms INTEGER NOT NULL, former TEXT NOT NULL, PRIMARY KEY (node, vm)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_recovered_vm ON vm_recovered (vm);
CREATE TRIGGER list_vm_restart_added AFTER INSERT ON vm_restart BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_restart_changed AFTER UPDATE OF vm ON vm_restart BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_restart_deleted AFTER DELETE ON vm_restart BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_restart (vm TEXT PRIMARY KEY, lacks TEXT NOT NULL, guest TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE TRIGGER surplus_booked AFTER INSERT ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes + new.memory_bytes, vcpus = vcpus + new.vcpu WHERE node = new.node;
END;
CREATE TRIGGER surplus_moved AFTER UPDATE OF node ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu WHERE node = old.node;
  UPDATE node_load SET memory_bytes = memory_bytes + new.memory_bytes, vcpus = vcpus + new.vcpu WHERE node = new.node;
END;
CREATE TRIGGER surplus_released AFTER DELETE ON vm_surplus BEGIN
  UPDATE node_load SET memory_bytes = memory_bytes - old.memory_bytes, vcpus = vcpus - old.vcpu WHERE node = old.node;
END;
CREATE TRIGGER usage_vm_surplus_added AFTER INSERT ON vm_surplus WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_surplus_deleted AFTER DELETE ON vm_surplus WHEN true BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_surplus (
  vm TEXT PRIMARY KEY, node TEXT NOT NULL, vcpu INTEGER NOT NULL, memory_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_vm_suspension_added AFTER INSERT ON vm_suspension WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_suspension_deleted AFTER DELETE ON vm_suspension WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_suspension_added AFTER INSERT ON vm_suspension BEGIN
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_suspension_changed AFTER UPDATE OF vm ON vm_suspension BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
  INSERT INTO vm_list_change VALUES ('vm', new.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER list_vm_suspension_deleted AFTER DELETE ON vm_suspension BEGIN
  INSERT INTO vm_list_change VALUES ('vm', old.vm, '') ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_suspension (
  vm TEXT PRIMARY KEY, is_own INTEGER NOT NULL, reason TEXT NOT NULL, at_ms INTEGER NOT NULL, resumes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER availability_vm_task_added AFTER INSERT ON vm_task WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER availability_vm_task_deleted AFTER DELETE ON vm_task WHEN true BEGIN
  INSERT INTO availability_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER pause_task_ended AFTER DELETE ON vm_task WHEN true AND (EXISTS (SELECT 1 FROM vm_pause
  WHERE vm = old.vm) OR EXISTS (SELECT 1 FROM vm_hibernation WHERE vm = old.vm)) BEGIN
  INSERT INTO pause_check VALUES (old.vm, 0) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_task_added AFTER INSERT ON vm_task WHEN new.kind IN ('vm.snapshot', 'vm.rebuild', 'vm.restore-test') BEGIN
  INSERT INTO usage_change VALUES ('vm', new.vm) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER usage_vm_task_deleted AFTER DELETE ON vm_task WHEN old.kind IN ('vm.snapshot', 'vm.rebuild', 'vm.restore-test') BEGIN
  INSERT INTO usage_change VALUES ('vm', old.vm) ON CONFLICT DO NOTHING;
END;
CREATE TABLE vm_task (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, task TEXT NOT NULL, operation TEXT NOT NULL
, cancelled_by TEXT NOT NULL DEFAULT '') STRICT, WITHOUT ROWID;
CREATE TABLE vm_tpm (
  vm TEXT PRIMARY KEY, reporter TEXT NOT NULL, generation INTEGER NOT NULL, digest TEXT NOT NULL,
  problem TEXT NOT NULL, state TEXT NOT NULL
) STRICT;
CREATE TABLE vm_uefi (
  vm TEXT PRIMARY KEY, generation INTEGER NOT NULL, digest TEXT NOT NULL, problem TEXT NOT NULL, variables TEXT NOT NULL
) STRICT;
CREATE TABLE waiting_copy (
  vm TEXT NOT NULL, node TEXT NOT NULL, port INTEGER NOT NULL, copy TEXT NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX waiting_copy_node ON waiting_copy (node, vm);
