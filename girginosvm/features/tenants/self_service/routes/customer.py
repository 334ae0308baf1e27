"""The routes that tell tenants what their customer can choose from, and how much of its quota it uses."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.tenant_actions import TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.customer.records import projects_of
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.quota.service import customer_quota
from girginosvm.features.storage.image.service import get_image, min_disk_gb
from girginosvm.features.tenants.self_service import limits, ownership, responses
from girginosvm.features.tenants.self_service.offer_service import offered
from girginosvm.features.vm.hardware.plan_service import Plan, get_plan
from girginosvm.features.vm.order.service import contents_of, included_with
from girginosvm.state.reader import Reader

_FOR_EACH_VM: Final = ("snapshots", "backups")


def _describe_plan(reader: Reader, plan: Plan) -> responses.Plan:
    return responses.Plan(
        name=plan.name,
        vcpu=plan.vcpu,
        memory_mb=plan.memory_mb,
        disk_gb=plan.disk_gb,
        dedicated=plan.dedicated,
        locations=contents_of(reader, plan.name).locations,
        devices=contents_of(reader, plan.name).devices,
        included=msgspec.convert(included_with(reader, plan.name), responses.Contents, from_attributes=True),
    )


@tenant_action("GET /v1/offers", role=TenantRole.READER, summary="Show what is offered", response=responses.Offers)
class ShowOwnOffers(TenantQuery, frozen=True, kw_only=True):
    """The plans, images and networks that the customer can choose from."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Offers:
        customer = tenant.customer
        plans = [get_plan(reader, name) for name in offered(reader, "plan", customer)]
        images = [get_image(reader, image) for image in offered(reader, "image", customer)]
        ready = sorted((image for image in images if image.state == "ready"), key=lambda image: image.name)
        return responses.Offers(
            self_service=get_customer(reader, customer).self_service,
            backups=bool(offered(reader, "destination", customer)),
            projects=[project.name for project in projects_of(reader, customer)],
            plans=[
                _describe_plan(reader, plan)
                for plan in sorted(plans, key=lambda plan: (plan.memory_mb, plan.vcpu, plan.name))
            ],
            images=[responses.Image(image.name, min_disk_gb(image)) for image in ready if not image.is_iso],
            isos=[responses.Image(image.name, 0) for image in ready if image.is_iso],
            networks=[
                responses.Network(network.name, bool(network.cidr), bool(network.cidr6))
                for network in ownership.usable_networks(reader, customer)
                if network.kind != "vpc"
            ],
        )


@tenant_action("GET /v1/quota", role=TenantRole.READER, summary="Show the quota", response=responses.Quota)
class ShowOwnQuota(TenantQuery, frozen=True, kw_only=True):
    """Memory and disk are in bytes. Stopped VMs count, too."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Quota:
        items = []
        for line in customer_quota(reader, tenant.customer):
            limit = limits.vpc_limit(reader, tenant.customer) if line.resource == "vpcs" else line.limit
            items.append(responses.QuotaItem(line.resource, line.used, limit, line.resource in _FOR_EACH_VM))
        return responses.Quota(items)


ACTIONS: Final = (ShowOwnOffers, ShowOwnQuota)
