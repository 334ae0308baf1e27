"""The actions of operators and viewers that a role in a project does not allow.

An action is closed unless ``features/access/grant/open_actions.py`` has it. This list records the decision.
"""

# By area.
CLUSTER_ACTIONS = {
    "access": """
        ChangeCustomer ChangeProject CreateCustomer CreateProject ListCustomers RemoveCustomer RemoveProject
        SetCustomerQuota SetQuota ShowCenters ShowCertificate ShowCustomer ShowCustomerQuota ShowDefaultQuota
        ShowPortal ShowSignInSettings
    """,
    "administration": """
        AddCable AddDevice AddRack AddSite ChangeCable ChangeDevice ChangeRack ChangeSite CheckForUpdate ListCables
        ListDevices ListModuleEvents ListModules ListRacks ListSites MigrateVms RemoveCable RemoveDevice RemoveRack
        RemoveSite ShowCable ShowDevice ShowHostRun ShowImpact ShowInventory ShowPackages ShowRack ShowRetention
        ShowSite ShowUpdate VerifyEvents
    """,
    "backup": """
        ListBackupPolicies ListCenterBackups ListDeletedBackups ListOriginals ListSecondSites
        ListSiteVms ProtectVmBackup RunBackupPolicy ShowBackupPolicy ShowBackupReport ShowCenterBackup ShowDestination
        ShowScanResult UndeleteBackup VerifyVmBackup
    """,
    "cluster": """
        BeginMaintenance CordonNode DrainMember EndMaintenance FailOperation ForeseeLeaving ForeseeRemoval
        ListCpuModels ListNodes ListNumaNodes OrderLead ResetDefaultCpuModel SetDefaultCpuModel SetDomain SetNodeTags
        SetMigrationNetwork
        ListSafeguards ShowDefaultCpuModel ShowMembership ShowNode ShowNodeProcessor UncordonNode UndrainMember
    """,
    "ha": """
        DrillFailover DrillOutage EndHold ExplainFailover FailBack ListDecisions ListFlaps ListGuestProbes ListOutages
        ListProtections PauseFailover PrepareVm PromoteReplica PromoteVm RecoverReplicas ResumeFailover SetPriority
        ShowScreenshot StartDrill SummarizeHa UnprepareVm
    """,
    "monitoring": """
        AcknowledgeAlert EndSilence ExportMetrics ListAlertRules ListHostLoad ListLocalVms ListNodeLoad ListNodeMarks
        ListSilences ShowChecklist ShowDoctor ShowIncident ShowNodeHistory ShowQuorum SilenceAlerts
        ShowWaitingVms
    """,
    "network": """
        ShowObservedFirewall
        AnnounceVm CheckNetwork ListApiAccess ListGroups ListLeaseHistory ListNetworkDevices ListPins ListReservations
        ListReverseNames ListSeenAddresses ReleaseAddress RemoveGroup RemoveNetwork RemoveVpc RepairAddresses
        ReserveAddress SetGroup SetReverseName ShowEncryption ShowGroup ShowReverseZone SyncAddresses
    """,
    "replication": """
        ListReplicas ListReserves
    """,
    "storage": """
        ChangeImage ForgetDisk ListAllVmDisks ListDistributions ListMirrorImages
        ListPhysicalDisks PreviewAcceptance PullImage RemoveImage RemovePool ShowNodeDiskUsage ShowPool
        ShowStorageHealth UploadImage
    """,
    "tenants": """
        AddTenant AnnounceMaintenance CancelMaintenance ChangeMaintenance ChangeTenant CreateSignInLink EndCustomer
        ListMails ListMaintenance ListOffers ListPortOffers ListTenants ListTrafficVolumes ListUsage
        ListUsageIntervals PreviewCustomerEnd RemoveTenant SetMailLanguage ShowCustomerAvailability ShowMail
        ShowMailLanguages ShowTenant SuspendCustomer SuspendVm UnsuspendCustomer UnsuspendVm
    """,
    "transfer": """
        CancelHostImport CancelImport ConvertVm CreateImage FinishHostImport FinishImport LinkImportFile ListImports
        PreviewConversion PreviewImport RemoveImportUpload ResumeHostImport ResumeImport ScanImportHost ShowImport
        ShowImportScreenshot StartHostImport StartImport TryImport UploadImportFile
    """,
    "vm": """
        ChangeDisk
        AdoptVm CancelMigration ListMigrationTargets ListOrders MigrateVm MoveDisk RemoveOrder SetOrder
        ShowDowntime ShowEvacuation ShowOrder
        ChangePlacementRule CreatePlacementRule DeletePlacementRule ListPlacementRules ShowPlacementRule
        ApplyBalance CancelBalance ShowBalance ShowBalancePlan ShowRecentLoad
        AddVmDevice ListDeviceMappings ListHostDevices RemoveVmDevice
    """,
}
