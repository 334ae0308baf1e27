"""`make bench`: runs the benchmarks and prints each result beside a comparison. `make bench ONLY=commits,boot` runs
some of them.

The nodes use fake hosts, so the platform is measured and not the guests. Only `boot`, `login`, `snapshot`, `move`,
`copy`, `transfer`, `failover`, `ceph`, `san`, `warm`, `backup`, `changes`, `update` and `hosts` start real VMs.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from tests.benchmarks import (
    alert_rules,
    backup_from_storage,
    backup_history,
    balance,
    center_backup,
    ceph,
    cluster_load,
    compiled_build,
    disk_transfer,
    encrypted_pool,
    encryption,
    failover,
    firewall,
    frozen_guest,
    held_changes,
    host_upgrade,
    http_writes,
    idle_memory,
    import_file,
    import_guest,
    import_pause,
    large_cluster,
    large_database,
    large_migration,
    level_change,
    list_requests,
    listeners_and_history,
    load_metrics,
    load_metrics_cluster,
    migration,
    panel,
    placement,
    portal,
    portal_cost,
    raft_cluster,
    replicated_disk,
    result_table,
    san,
    single_node_commits,
    startup,
    update,
    update_packages,
    vm_backup,
    vm_boot,
    vm_changes,
    vm_login,
    vm_pages,
    warm_standby,
    write_stages,
)
from tests.support.node_processes import Node, create_qcow2

# The names for ONLY.
BENCHMARKS = {
    "start": "start time of the command line; idle processes, and their memory beside the previous release",
    "exe": "the compiled build: size, start time, memory",
    "commits": "commits of a single node",
    "cluster": "commits and failover of three members, beside etcd",
    "large": "256 members with 100,000 VMs: the idle leader, and a joining node",
    "rest": "writes over HTTP to three nodes, beside etcd",
    "stages": "stages of one write",
    "place": "placement among 300 nodes",
    "balance": "a plan for 256 nodes and 10,000 VMs; a simulated week; the pages of a user of one project",
    "fleet": "concurrent creates on three nodes, and a joining node",
    "lists": "lists and commits through the API",
    "crowd": "a database with 100,000 VMs",
    "level": "the change from feature level 2 to the newest with up to 100,000 VMs",
    "hold": "how long changes wait for level 4 and later, and for a comparison of databases, with 100,000 VMs",
    "metrics": "the agent of a host with up to 10,000 running VMs, with and without measuring their load",
    "agent": "the agent of the leader with 256 nodes and 100,000 VMs: idle, and for each change",
    "alerts": "the rules of alerts with 256 nodes and 100,000 VMs",
    "panel": "the first view of the panel; scrolling through 10,000 VMs",
    "portal": "the list of one customer among 1,000; operators while the portal is overloaded; includes `tenants`",
    "tenants": "an operator's change while tenants send the most expensive requests that their limits allow",
    "boot": "boot time of a real VM",
    "login": "from vm create to the login prompt, beside virt-install",
    "snapshot": "snapshots and the console of a real VM",
    "drbd": "a replicated disk beside a local one, and its resync beside plain DRBD",
    "failover": "the stages of a failover, beside drbdadm primary and virsh start",
    "ceph": "failovers, fences, migrations and new VMs on Ceph, beside virsh and virt-install",
    "san": "`lun` and `luks`",
    "lun": "a failover on a LUN, beside one by hand; the fence of 50 VMs; writes, beside a plain logical volume",
    "luks": "writes in an encrypted pool, beside LUKS by hand",
    "warm": "warm takeovers of 50 VMs, beside cold starts",
    "firewall": "packets through the filters beside a plain bridge; changed rules; a large security group",
    "move": "live migration of a real VM, beside virsh migrate; evacuation of a host",
    "copy": "live migrations of 4 GiB, beside virsh migrate: processor time; a guest that keeps changing its memory",
    "transfer": "a stopped VM's move, beside qemu-img convert; bytes on the link for a VM with snapshots",
    "backup": "backup and restore of a disk, beside restic and borg; of a center with 100,000 VMs; a frozen guest",
    "changes": "a backup on Ceph and on thin LVM after a restart of the guest, beside restic",
    "history": "a backup, its copy and a scan after 100 and after 1,000 backups of one VM",
    "events": "the newest events and operations with ten times the history; a change beside 50 streams of teams",
    "import": "a disk file, beside qemu-img convert; the last pass over SSH; a real guest, beside guestfish",
    "hosts": "three hosts patched, beside a script; encryption between nodes, beside WireGuard by hand",
    "update": "an update of three hosts with the deb, beside the same with the RPM",
    "rollback": "an update with the RPM, beside the same by hand; its rollback; a failed update; a lost node's alert",
}
# The benchmarks in the order in which they run. The first ones get a folder, and the others start labs.
_IN_FOLDER = (
    ("start", idle_memory),
    ("exe", compiled_build),
    ("cluster", raft_cluster),
    ("large", large_cluster),
    ("rest", http_writes),
    ("stages", write_stages),
    ("place", placement),
    ("fleet", cluster_load),
    ("metrics", load_metrics),
    ("agent", load_metrics_cluster),
    ("panel", panel),
    ("portal", portal),
    ("tenants", portal_cost),
    ("crowd", vm_pages),
    ("level", level_change),
    ("history", backup_history),
    ("events", listeners_and_history),
)
_WITHOUT_FOLDER = (
    ("alerts", alert_rules),
    ("balance", balance),
    ("hold", held_changes),
    ("boot", vm_boot),
    ("login", vm_login),
    ("snapshot", vm_changes),
    ("drbd", replicated_disk),
    ("move", migration),
    ("copy", large_migration),
    ("transfer", disk_transfer),
    ("failover", failover),
    ("ceph", ceph),
    ("lun", san),
    ("luks", encrypted_pool),
    ("warm", warm_standby),
    ("firewall", firewall),
    ("backup", vm_backup),
    ("changes", backup_from_storage),
    ("backup", center_backup),
    ("backup", frozen_guest),
    ("import", import_file),
    ("import", import_pause),
    ("import", import_guest),
    ("update", update_packages),
    ("rollback", update),
    ("hosts", host_upgrade),
    ("hosts", encryption),
)


def main() -> int:
    selected = tuple(filter(None, os.environ.get("ONLY", "").split(","))) or tuple(BENCHMARKS)
    if "portal" in selected:
        selected += ("tenants",)
    if "san" in selected:
        selected += ("lun", "luks")
    unknown = set(selected) - set(BENCHMARKS)
    if unknown:
        if selected != ("help",):
            print(f"There is no benchmark {', '.join(sorted(unknown))}.")
        print("ONLY can be a list of:")
        for name, description in BENCHMARKS.items():
            print(f"  {name:<8} {description}")
        return 0 if selected == ("help",) else 2
    folder = Path(tempfile.mkdtemp(prefix="girginosvm-bench-", dir="/var/tmp"))
    try:
        result_table.print_header(folder)
        if "commits" in selected:
            single_node_commits.measure(folder)
        for name, module in _IN_FOLDER:
            if name in selected:
                module.measure(folder / name)
        if {"start", "lists", "crowd"} & set(selected):
            measure_on_node(folder / "node", selected)
        for name, module in _WITHOUT_FOLDER:
            if name in selected:
                module.measure()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return 0


def measure_on_node(root: Path, selected: tuple[str, ...]) -> None:
    """Run the benchmarks that share one node."""
    root.mkdir()
    node = Node(root, GIRGINOSVM_TOKEN=list_requests.TOKEN)
    try:
        node.ready().upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        list_requests.wait_for_listener(node.port)
        if "start" in selected:
            startup.measure(node)
        if "lists" in selected:
            list_requests.measure(node)
        if "crowd" in selected:
            if "lists" not in selected:
                node.call("POST", "/v1/vms", {"name": "m0", "image": "tiny", "memory_mb": 64, "start": False})
                node.wait_for("/v1/vms", lambda answer: answer["items"][0]["state"] == "stopped")
            node = large_database.measure(node)
    finally:
        node.stop()


if __name__ == "__main__":
    raise SystemExit(main())
