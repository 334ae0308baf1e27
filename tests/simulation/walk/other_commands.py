"""The commands that the walk does not draw: those that nodes send in it, and those that it leaves out."""

# Like the commands that are drawn, each of these has to succeed in the seeds of CI.
SENT_BY_NODES = {
    *("FoundCluster", "DescribeMember", "RecordJoinToken", "AdmitMember", "BringVm", "ImportDisk", "ReportAway"),
    *("ReportNode", "ReportProcessor", "ReportPool", "ReportDisk", "RecordImage", "ReportImage"),
    "ReportUefiVariables",
    *("ReportVm", "ReportForeign", "ReportAdoptedVm", "ReportTask", "RunSchedule"),
    "ReportAcceptance",
    *("ReportFirewalls", "ReportAnnouncement"),
    *("ReportTargetReady", "CompleteMigration", "EndMigration", "ReportLeftover", "MoveVmAway", "BringVmBack"),
    "ReportKeptCopy",
    *("ReportReplica", "ReportReplicaRemoved", "ReportProtected", "ReportUnprotected", "DecideFailover"),
    "ReportNetworkOpen",
}

# By the reason. A name in lower case stands for all commands of that feature.
LEFT_OUT = {
    "users, tokens, centers and the installation of hosts concern no VM": {"auth", "center", "installation"},
    "keys, votes and releases of the cluster concern no VM": {
        *("RecordKeyMark", "ReportTrust", "KeepAuthority", "OfferAuthority", "AdvanceAuthority", "RevokeJoinToken"),
        *("OrderLead", "ReportRelease", "RaiseLevel", "ReportVoters"),
    },
    "they concern no VM, and a key that backups need cannot be removed": {
        *("RecordKeyDisplay", "RecordKeyConfirmation", "RemoveRecoveryKey"),
    },
    "it only records a download": {"backup_files"},
    "it only records that a script has run": {"script"},
    "it needs a stopped VM with UEFI, and changes no disk; see test_uefi_reset.py": {"ResetUefi"},
    "a backup of the center concerns no VM": {"center_backup"},
    "the settings of the tenant portal concern no VM": {"portal"},
    "it needs Raft; tests/simulation/raft and tests/integration recover clusters": {"RecordRecovery"},
    "it follows a restore of the center; see test_restored_center.py": {"cluster_restore", "ReturnSettings"},
    "it only writes or prunes the history, which the walk reads": {"RecordConsole", "PruneHistory", "SetRetention"},
    "it changes no VM, only where a new one is placed or which address it gets": {
        "SetDomain",
        "SetReserve",
        "ReserveAddress",
        "ReleaseAddress",
    },
    "it only requests and deletes backups, as the walk does itself": {"backup_policy"},
    "alerts only tell of what is in the database": {"alert"},
    "it only refuses commands; the walk checks the use that it counts": {"quota"},
    "no walk lasts the 15 minutes until a report of traffic; see test_traffic.py": {"usage"},
    "it only reports the health of disks": {"storage_health"},
    "it only sends alerts; tests/unit/features/alert_channel has it": {"alert_channel"},
    "it guards the gateway of a network, and changes no VM": {"arpguard"},
    "it changes no VM; tests/simulation/update has it": {"update"},
    "it asks each host over HTTP": {"SyncAddresses", "RepairAddresses", "CompareAddresses"},
    "it asks a mirror, and then sends RecordImage": {"PullImage"},
    "the incident replace_disk sends it": {"AcceptPool"},
    "it is ReportAdoptedVm for lower feature levels": {"ReportDiskSizes"},
    "it is AddNetwork for several networks": {"ImportNetworks"},
    "it changes no VM, only when a host counts as failed": {"liveness"},
    "the guests of the walk do not hang; a reset is a forced RebootVm": {"guest_probe"},
    "it changes no VM, and no walk lasts a week; see test_backup_checks.py": {"backup_check"},
    "no host is rebooted, loses a link or waits ten minutes here; tests/simulation/failover has these": {
        *("host_shutdown", "ReportLostUplinks", "FailBackAutomatically"),
    },
    "PrepareVm enters the log as this command": {"CreateReplicas"},
    "a node sends it only if its settings differ from the defaults": {"ReportHaSettings"},
    "a node sends it only with a replication network; see test_replication_network.py": {"ReportReplicationAddress"},
    "nodes send it in the walk, but too rarely to require it": {
        "ReportNetwork",
        "ExpireRequest",
        "ReportDiskChange",
        "CommitDiskChange",
        "ReportMigrationStep",
        "MoveAfterFailedStart",
        "ReplaceLostCopy",
        "MoveAfterLostDevice",
    },
}
