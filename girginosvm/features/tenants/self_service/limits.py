"""The limits that tenants have beside their quota."""

from __future__ import annotations

from typing import Final

from girginosvm.features.access.quota.service import customer_quota
from girginosvm.features.vm.order.service import included
from girginosvm.state.records import Database

_DEFAULT_VPC_LIMIT: Final = 20


def vpc_limit(db: Database, customer: str) -> int:
    """Return how many VPCs a customer may have. There is always a limit, since a cluster has only 65,535 networks."""
    limit = next(line.limit for line in customer_quota(db, customer) if line.resource == "vpcs")
    return _DEFAULT_VPC_LIMIT if limit is None else limit


def plan_disk_gb(db: Database, vm: str) -> int:
    """Return the size of the first disk that a VM includes with its plan and its order; 0 if neither names one."""
    return included(db, vm).disk_gb
