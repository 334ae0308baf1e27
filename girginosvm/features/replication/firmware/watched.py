"""Says which VMs keep their UEFI variables and their TPM in the log at all times."""

from typing import Final

from girginosvm.features.replication.protection.service import PREPARED_VMS
from girginosvm.features.shared import activity

# A condition on ``vm``. One on shared pools can be recovered without `ha protect`, and its TPM may hold its disks' key.
# A VM counts from the start of its move into such a pool. The trial boot of an import must leave nothing.
OUTLASTS_HOST: Final = f"""(vm.id IN ({PREPARED_VMS}) OR EXISTS (SELECT 1 FROM shared_pool s
  CROSS JOIN vm_disk d ON d.vm = vm.id AND d.n = 0 AND +d.pool = s.pool
  AND NOT {activity.has_work("vm.id", activity.IMPORT)})
  OR EXISTS (SELECT 1 FROM vm_migration_disk m CROSS JOIN shared_pool s ON s.pool = m.pool WHERE m.vm = vm.id))"""
