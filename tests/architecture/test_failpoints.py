"""Every external effect in daemon/ and hypervisor/ can be interrupted by a test: each await, rename and program is in a
function with a failpoint, or is listed here with the reason why it needs none."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "girginosvm"
EFFECT_FUNCTIONS = ("os.rename", "os.replace", "os.link", "os.unlink", "os.posix_spawn", "shutil.rmtree", "shutil.move")
EFFECT_METHODS = ("rename", "unlink", "write_text", "write_bytes", "link_to", "symlink_to", "rmdir")
# Files whose classes are wrapped by `with_failpoints` (libvirt/host.py, fake/host.py): every method has failpoints.
DRIVER_FILES = (
    "hypervisor/libvirt/",
    "hypervisor/backup/",
    "hypervisor/conntrack/",
    "hypervisor/port_forwarding/",
    "hypervisor/metering/",
    "hypervisor/disks/",
    "hypervisor/drbd/",
    "hypervisor/encryption/",
    "hypervisor/fake/",
    "hypervisor/firmware/",
    "hypervisor/guest_probe/",
    "hypervisor/host_network/",
    "hypervisor/passthrough/",
    "hypervisor/pauses/",
    "hypervisor/pool_disks/",
    "hypervisor/trial/",
    "hypervisor/warm_standby/",
    "hypervisor/lease/",
    "hypervisor/lun/",
    "hypervisor/migration/conversion.py",
    "hypervisor/migration/file_transfer.py",
    "hypervisor/migration/snapshot_files.py",
    "hypervisor/migration/stopped_disks.py",
    "hypervisor/net/",
    "hypervisor/packages/",
    "hypervisor/release/",
    "hypervisor/shared_disks/",
    "hypervisor/shared_storage/",
    "hypervisor/storage/",
    "hypervisor/cloud_init_iso.py",
    "daemon/fake_power.py",
    "hypervisor/apparmor/denials.py",  # only reads
    "hypervisor/apparmor/guests.py",  # only reads
    "hypervisor/system_log.py",  # only reads
    "hypervisor/systemd_units.py",  # only reads
    # These run only in jobs of workers. The log records the end of a job, and one without that is repeated.
    "daemon/converter/",
    "daemon/worker/jobs/guest_networks.py",
    "hypervisor/converter/",
    "daemon/worker/client.py",  # an agent that is killed at any of its steps ends the worker in the same way
)
IN_PROCESS = "waits for something in this process"
READS_DATABASE = "reads the database, and changes nothing"
PROPOSES = "ends in Client.propose, which has failpoints"
INSTALLS = "daemon/installation: changes only a new host, where the next installation continues"
SIGNS_IN = "daemon/api/sign_in and daemon/passkeys: their steps are listed here themselves"
ASKS_PROVIDER = "asks an identity provider, and changes nothing"
ASKS_RAFT = "asks the raft process, and changes nothing"
ASKS_HOST = "daemon/diagnostics/own_host.py: observes the host, and changes nothing"
ASKS_SYSTEMD = "asks systemd, and changes nothing"
ENDS_GUESTS = "daemon/guest_shutdown.py: nothing continues it; the host goes off, or the agent starts the guests again"
REASONS = {
    "address.unlink": "removes the socket of an open backup, which the next worker would remove as well",
    "oversized_user_data": READS_DATABASE,
    "has_quorum": "asks the raft process for the newest index, and changes nothing",
    "context.has_leader": "asks the raft process for its status, and changes nothing",
    "context.propose": PROPOSES,
    "start_gate(self._context).waiting_vms": READS_DATABASE,
    "seen.is_database_behind": READS_DATABASE,
    "self._run_checks": "the checks of doctor read the database and the host, and change nothing",
    "hand_over_before_stop": "a leader that is killed during it is replaced by an election, as at any other time",
    "self._changes.get": IN_PROCESS,
    "self._released.wait": IN_PROCESS,
    "self._applied_index.advance": IN_PROCESS,
    "self._applied_index.wait_for": IN_PROCESS,
    "self._applied_index.wait_past": IN_PROCESS,
    "applied_index.wait_past": IN_PROCESS,
    "check_center_opened": READS_DATABASE,
    "asyncio.sleep": IN_PROCESS,
    "_NEW_SOCKETS.write_bytes": "a setting of this thread, which ends with it",
    "self._triggered.wait": IN_PROCESS,
    "self._hurried.wait": IN_PROCESS,
    "stopped": IN_PROCESS,
    "asyncio.wait": IN_PROCESS,
    "asyncio.shield": IN_PROCESS,
    "exited": IN_PROCESS,
    "self._deduplicator.run_once": IN_PROCESS,
    "self._team_limit.count": IN_PROCESS,
    "handler": "daemon/api/backend.py: the steps of each handler are in this table",
    "self._uploads.store": "daemon/api/uploads.py: has failpoints",
    "uploads.store": "daemon/api/uploads.py: has failpoints",
    "download_image": "daemon/api/image_downloads.py: has the failpoints of an upload",
    "upload.path.unlink": "deletes a temporary file, which the next start would delete as well",
    "keep_upload": "renames a verified file; a client without an answer uploads it again",
    "import_files.keep_upload": "renames a file; a client without an answer uploads it again",
    "readable.wait": IN_PROCESS,
    "has_ended.wait": "switchover.py: waits for the end of QEMU, and changes nothing",
    "connection.call": "switchover.py: a limit of the running migration, which ends with it",
    "self._doctor.run_checks": "reads the database and the host, and changes nothing",
    "open_serial_output": READS_DATABASE,
    "task": IN_PROCESS,
    "self._consoles.create_ticket": READS_DATABASE,
    "self._consoles.redeem": READS_DATABASE,
    "authenticate": READS_DATABASE,
    "self._consoles.open": "daemon/api/consoles.py: its steps are listed here themselves",
    "self._context.peers.open_console": "connects to another node, and changes nothing",
    "self._readers.read": READS_DATABASE,
    "self._readers.prepare": READS_DATABASE,
    "tenant_listener.listen_unix": "opens a socket, which the next start opens again",
    "server.close": "daemon/portal_process.py: it stores nothing, and a new process reads its file again",
    "server.configure": "daemon/portal_process.py: it stores nothing, and a new process reads its file again",
    "asyncio.wait_for": IN_PROCESS,
    "self._files.config.unlink": "ends the portal; the next pass deletes its file as well",
    "self._agent.read": READS_DATABASE,
    "call.read": READS_DATABASE,
    "call.propose": PROPOSES,
    "self._handlers[type(request)]": "the handler of a tenant changes something only by call.propose",
    "self._agent.executor.recorded_result": READS_DATABASE,
    "self._agent.executor.execute_for_tenant": PROPOSES,
    "self._agent.executor.execute": PROPOSES,
    "self._agent.executor.read_barrier": "asks the raft process for the newest index, and changes nothing",
    "self._agent.api.handle": "daemon/api/backend.py: its steps are listed here themselves",
    "self._agent.api.open_output": "reads the output of a serial console, and changes nothing",
    "channel.close": "closes a console, as the end of the process does",
    "self._readers.read_inline": READS_DATABASE,
    "readers.read_inline": READS_DATABASE,
    "self._query_database": READS_DATABASE,
    "self._executor.authorize_and_resolve": READS_DATABASE,
    "settings_token.require_safe_token": READS_DATABASE,
    "self._context.read": READS_DATABASE,
    "query_database": READS_DATABASE,
    "exit_stack.enter_async_context": "reads from another node, and changes nothing",
    "self.read_barrier": "asks the raft process for the newest index, and changes nothing",
    "self._read_barrier": "asks the raft process for the newest index, and changes nothing",
    "self._client.read_barrier": "asks the raft process for the newest index, and changes nothing",
    "self._client.status": "asks the raft process for its status, and changes nothing",
    "status": "asks the raft process for its status, and changes nothing",
    "self._membership.status": READS_DATABASE,
    "self._propose": PROPOSES,
    "self._execute": PROPOSES,
    "executor.execute": PROPOSES,
    "self._executor.execute": PROPOSES,
    "self._auth.register_cluster_token": PROPOSES,
    "self._auth.create_first_admin": PROPOSES,
    "preflight_check": "a check of a feature, which asks this host or another server before anything is proposed",
    "list_images": "reads a mirror's catalogue, and changes nothing",
    "asyncio.to_thread": "argon2, a read of a serial log, a certificate (repeated in the next round): in this process",
    "self._hashing_limiter.run": "argon2, in this process",
    "self._password_verifier.verify": "argon2, in this process",
    "self._passwords.log_in": SIGNS_IN,
    "self._passwords.open_session": SIGNS_IN,
    "self._passwords.confirm_password": SIGNS_IN,
    "self._providers.list_options": SIGNS_IN,
    "self._providers.start": SIGNS_IN,
    "self._providers.finish": SIGNS_IN,
    "self._providers.find_user": SIGNS_IN,
    "self._providers.check_password": SIGNS_IN,
    "self._providers.require_role": SIGNS_IN,
    "self._providers.role_without_leader": SIGNS_IN,
    "self._second_factors.enable": SIGNS_IN,
    "self._second_factors.store_recovery_codes": SIGNS_IN,
    "self._second_factors.disable": SIGNS_IN,
    "context.session_result": SIGNS_IN,
    "self._checker.check_creation": SIGNS_IN,
    "self._checker.check_signature": SIGNS_IN,
    "self._checker.creation_options": SIGNS_IN,
    "self._checker.host_at": SIGNS_IN,
    "self._checker.request_options": SIGNS_IN,
    "self._confirm": SIGNS_IN,
    "self._factors.record": SIGNS_IN,
    "self._factors.use": SIGNS_IN,
    "self._factors.use_without_leader": SIGNS_IN,
    "self._passkey_sign_in.challenge": SIGNS_IN,
    "self._passkey_sign_in.log_in": SIGNS_IN,
    "self._passkeys.check_signature": SIGNS_IN,
    "self._read": READS_DATABASE,
    "self._sign_in.confirm": SIGNS_IN,
    "self.passkeys.check_signature": SIGNS_IN,
    "self._codes.use": SIGNS_IN,
    "self._context.session_result": READS_DATABASE,
    "self.read": READS_DATABASE,
    "self._context.propose": PROPOSES,
    "self._verifier.verify": "argon2, in this process",
    "ldap.authenticate": ASKS_PROVIDER,
    "oidc.authorization_url": ASKS_PROVIDER,
    "oidc.identify": "redeems a code at an identity provider; after a crash the user signs in again",
    "self._first_password_path.unlink": "deletes an invalid password; the next start tries again",
    "ImageReconciler(context).remove_leftovers": "a driver method, which has failpoints",
    "unlock_at_start": "a driver method, which has failpoints",
    "identify_pools": "a driver method, which has failpoints",
    "remember_reported_kvm": "creates one empty file, which the next start would create as well",
    "kvm_status": "a driver method, which has failpoints",
    "context.read": "reads the database, and changes nothing",
    "certificates.load_center_certificate": READS_DATABASE,
    "self._components.node_context.host.close": "closes connections",
    "listener.close": "closes connections",
    "self._challenge_responder.close": "closes connections",
    "self._responder.close": "closes connections",
    "self._responder.open": "listens",
    "self._listener.close": "closes connections",
    "self._listener.listen_unix": "listens",
    "listener.listen_tls": "listens",
    "self._listener.listen_tls": "listens",
    "listener.listen_unix": "listens",
    "start_server": "listens",
    "self._raft.propose": "flushes, for which the journal has failpoints",
    "self.raft.start": IN_PROCESS,
    "self._upgrade.run_before_start": "its steps are listed here themselves",
    "service": "the coroutine of the whole process, whose steps are listed here themselves",
    "step": "upgrade.py: the steps of this table",
    "self.raft.stop": "flushes, for which the journal has failpoints",
    "self._raft.read_barrier": "asks the other members, and changes nothing",
    "self._client.restart": "ends the raft process; the start of the next one has failpoints",
    "self._client.recover": "the raft process stores the request, and has failpoints there",
    "self._admission_handler.admit": "its steps are listed here themselves",
    "self._admission_handler.create_token": "its steps are listed here themselves",
    "prepare_import": "its steps are listed here themselves; the next start repeats it",
    "cleanup": "a driver method, which has failpoints",
    "exports.observe": "a driver method, which has failpoints",
    "context.host.volumes.observe": "a driver method, which has failpoints",
    "context.host.domains.observe": "a driver method, which has failpoints",
    "self._gate.wait_until_idle": IN_PROCESS,
    "self._idle.wait": IN_PROCESS,
    "self._join_handler.join": "its steps are listed here themselves",
    "self._leave_handler.leave": "its steps are listed here themselves",
    "self._removal_previewer.preview_removal": "its steps are listed here themselves",
    "require_current_copies": "reads the database and asks hosts, and changes nothing",
    "self._removal_previewer.preview_leave": READS_DATABASE,
    "self._get_addresses": READS_DATABASE,
    "self._get_snapshot": READS_DATABASE,
    "self._progress.refresh": "daemon/api/operation_progress.py: asks other nodes, and changes nothing",
    "self._latest.wait": IN_PROCESS,
    "self.executor.viewpoint": ASKS_RAFT,
    "stack.enter_async_context": IN_PROCESS,
    "self.executor.right_of_way.give": IN_PROCESS,
    "self._read_limit.read": READS_DATABASE,
    "self._session_use.record": PROPOSES,
    "self._peers.probe": "checks which nodes are reachable, and changes nothing",
    "restore.complete_restore": "log entries and a file, which have failpoints",
    "self._upgrade.update_schema": "a log entry, for which the journal has failpoints",
    "context.workers.run": "daemon/cluster/restore.py: the job writes only into a scratch directory",
    "database.rename": "daemon/cluster/restored_state.py: into a staging directory that is not ready yet",
    "load_keys": READS_DATABASE,
    "center_backup_facts": READS_DATABASE,
    "leased_cluster_address": "reads the database and the host, and changes nothing",
    "nested_vlans": "reads the database and the host, and changes nothing",
    "with_host_network": "reads the database and the host, and changes nothing",
    "status_for_doctor": "reads the database, pings through the tunnels, and changes nothing",
    "own_devices": "reads the database and the host, and changes nothing",
    "recovery.record_event": "a log entry and a file, which have failpoints",
    "self._client.wait_disconnected": IN_PROCESS,
    "self._membership.addresses": READS_DATABASE,
    "self._executor.read_barrier": READS_DATABASE,
    "self._status": READS_DATABASE,
    "self._leader_contact.is_cut_off": ASKS_RAFT,
    "self._is_cut_off": ASKS_RAFT,
    "self._own_host.list_vms": ASKS_HOST,
    "self._own_host.view": ASKS_HOST,
    "own_host.view": ASKS_HOST,
    "self._own_host.viewpoint": ASKS_HOST,
    "self._incidents.show": "reads the database and asks hosts, and changes nothing",
    "ask_node": "asks another node, and changes nothing",
    "find_silent_nodes": "probes other hosts, and changes nothing",
    "self._ask_host": ASKS_HOST,
    "answer": ASKS_HOST,
    "separated_on_host": READS_DATABASE,
    "self._path.unlink": "deletes the notes of a lost quorum; the next process finds that they are reported",
    "self.viewpoint": "asks for the last contact with a leader, and then the host, and changes nothing",
    "self._is_outdated": "asks for the time since the last contact with a leader, and changes nothing",
    "self._is_isolated": "asks for the time since the last contact with a leader, and changes nothing",
    "self._leader_contact.age_ms": "asks the raft process for its status, and changes nothing",
    "collect_quorum": READS_DATABASE,
    "self._membership.snapshot": READS_DATABASE,
    "membership.snapshot": READS_DATABASE,
    "self._context.host.domains.observe": "a driver method, which has failpoints",
    "context.host.leases.observe": "a driver method, which has failpoints",
    "self._host.bridges.observe": "a driver method, which has failpoints",
    "self._host.bridges.uses": "a driver method, which has failpoints",
    "client.remote_clock_ms": "reads the clock of another node",
    "self._context.host.facts.observe": "a driver method, which has failpoints",
    "self._context.host.replicas.problem": "a driver method, which has failpoints",
    "kernel_module.find_next_boot_problem": "runs programs that only read",
    "asyncio.open_connection": "checks whether another node accepts a connection, and sends nothing",
    "writer.wait_closed": "checks whether another node accepts a connection, and sends nothing",
    "self._membership.check_if_removed": "asks other nodes, and changes nothing",
    "self._client.propose_conf_change": "a log entry, for which the journal has failpoints",
    "self._client.transfer_leadership": IN_PROCESS,
    "self._client.set_election_rank": IN_PROCESS,
    "client.request": "sends a request to another node, whose writes have failpoints",
    "http_client.request": "sends a request to another node, whose writes have failpoints",
    "import_node": PROPOSES,
    "import_keys": PROPOSES,
    "import_destinations": PROPOSES,
    "propose": PROPOSES,
    "Path(path).unlink": "deletes a socket of an earlier migration; the next one does it again",
    "path.unlink": "deletes a list of finished work; if it is kept, the work is repeated without effect",
    "supervisor.supervise": "the supervisor of --dev; its child processes have the failpoints",
    "asyncio.gather": "the supervisor of --dev; its child processes have the failpoints",
    "os.posix_spawn": "the supervisor of --dev, and the self-test; their child processes have the failpoints",
    "process.stdin.drain": "process.py: the driver method and the program have failpoints",
    "stream.read": "process.py: the driver method and the program have failpoints",
    "asyncio.create_subprocess_exec": "process.py: a program that only reports events",
    "process.stdout.readline": "process.py: a program that only reports events",
    "process.wait": "process.py: a program that only reports events",
    "fast_failover_facts": "reads the database and probes other nodes, and changes nothing",
    "apparmor_facts": "reads the profiles of guests and the journal, and changes nothing",
    "guests.observe": "asks libvirt for the profiles of guests, and changes nothing",
    "denials.read_since": "reads the journal, and changes nothing",
    "host_firewall_facts": "reads the database and the rules of other firewalls, and changes nothing",
    "foreign_rules.read_tables": "lists the rules of other firewalls, and changes nothing",
    "shutdown_facts": ASKS_SYSTEMD,
    "guest_storage_facts": "reads the directories of pools and sysfs, and changes nothing",
    "systemd_units.is_active": ASKS_SYSTEMD,
    "systemd_units.is_enabled": ASKS_SYSTEMD,
    "systemd_units.is_host_going_off": ASKS_SYSTEMD,
    "self._guests.observe": ENDS_GUESTS,
    "ask": ENDS_GUESTS,
    "self._guests.power_off": ENDS_GUESTS,
    "wait_for_end_of_grants": "waits for the end of leases, and changes nothing",
    "asyncio.get_running_loop().getaddrinfo": INSTALLS,
    "asyncssh.get_server_host_key": INSTALLS,
    "installer.run": INSTALLS,
    "process.stdout.read": INSTALLS,
    "process.wait_closed": INSTALLS,
    "self._components.installation.close": INSTALLS,
    "self._host.become_root": INSTALLS,
    "self._host.copy_directory": INSTALLS,
    "self._host.own_address": INSTALLS,
    "self._host.run_installer": INSTALLS,
    "sftp.put": INSTALLS,
    "ssh.connect": INSTALLS,
    "ssh.fetch_host_key": INSTALLS,
    "ssh.resolve": INSTALLS,
}


def external_callee(node: ast.AST, local_functions: set[str]) -> str:
    """Return the callee of an external effect, as written; empty for other nodes and functions of the same file."""
    if isinstance(node, ast.Await):
        text = ast.unparse(node.value.func if isinstance(node.value, ast.Call) else node.value)
        return "" if text.rpartition(".")[2] in local_functions else text
    if isinstance(node, ast.Call):
        text = ast.unparse(node.func)
        return text if text in EFFECT_FUNCTIONS or text.rpartition(".")[2] in EFFECT_METHODS else ""
    return ""


def external_effects(source: str) -> Iterator[tuple[str, str]]:
    """Yield (function, callee) for each external effect in a function without a failpoint."""
    tree = ast.parse(source)
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
    local_functions = {function.name for function in functions}
    for function in functions:
        nodes = list(ast.walk(function))
        if any(isinstance(node, ast.Call) and ast.unparse(node.func).endswith("failpoint") for node in nodes):
            continue
        yield from ((function.name, text) for node in nodes if (text := external_callee(node, local_functions)))


def test_external_effects_have_a_failpoint_or_reason() -> None:
    callees, unlisted = set(), []
    for file in sorted(path for layer in ("daemon", "hypervisor") for path in (PACKAGE / layer).rglob("*.py")):
        name = file.relative_to(PACKAGE).as_posix()
        if name.startswith(DRIVER_FILES):
            continue
        for function, callee in external_effects(file.read_text(encoding="utf-8")):
            callees.add(callee)
            if callee not in REASONS:
                unlisted.append(f"{name}: {function} calls {callee}")
    assert unlisted == []
    assert set(REASONS) - callees == set(), "reasons for calls that no longer exist"


def test_search_finds_renames_programs_and_awaits() -> None:
    source = "async def f():\n    os.rename(a, b)\n    await asyncio.create_subprocess_exec(c)\n    await g()\n"
    assert {callee for _, callee in external_effects(source)} == {"os.rename", "asyncio.create_subprocess_exec", "g"}
    assert not list(external_effects("def f():\n    failpoint('x')\n    os.rename(a, b)\n"))
