"""The routes of tenants for a forgotten password, the language of their e-mails, and planned maintenance."""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantAgentRequest, TenantApi, TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.mail import maintenance_records, records
from girginosvm.features.tenants.mail.responses import OwnMail, OwnMaintenance, OwnMaintenances, PasswordReset
from girginosvm.features.tenants.mail.settings_commands import LanguageChoice, SetMailLanguage
from girginosvm.features.tenants.usage.periods import present_time_ms
from girginosvm.state.reader import Reader


@tenant_action(
    "GET /v1/auth/reset", role=None, summary="Show whether a password can be reset by e-mail", response=PasswordReset
)
class ShowPasswordReset(TenantQuery, frozen=True, kw_only=True):
    """If it cannot, an owner or the provider can make a new invitation."""

    def fetch(self, reader: Reader, tenant: Tenant) -> PasswordReset:
        return PasswordReset(available=records.sends_links(reader))


@tenant_action("POST /v1/auth/reset", role=None, summary="Request a link for a new password")
class RequestPasswordReset(TenantAgentRequest, frozen=True, kw_only=True):
    """The answer is the same for every address. The link in the e-mail works like an invitation, for 30 minutes."""

    email: Annotated[str, field("E-mail address.", max_length=254)]


def _describe(reader: Reader, tenant: Tenant) -> OwnMail:
    return OwnMail(
        enabled=records.is_sending(reader),
        language=records.language_of(reader, tenant.customer, tenant.user),
        customer_language=records.language_of(reader, tenant.customer),
    )


@tenant_action("GET /v1/mail", role=TenantRole.READER, summary="Show the languages of e-mails", response=OwnMail)
class ShowOwnMail(TenantQuery, frozen=True, kw_only=True):
    """Users get invitations and links for a new password. All other e-mails go to the customer's address."""

    def fetch(self, reader: Reader, tenant: Tenant) -> OwnMail:
        return _describe(reader, tenant)


@tenant_action("POST /v1/mail/language", role=TenantRole.READER, summary="Choose your language", response=OwnMail)
class SetOwnLanguage(TenantCommand, frozen=True, kw_only=True):
    """Sets the language of the e-mails that you get."""

    needs_session: ClassVar[bool] = True

    language: LanguageChoice

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return SetMailLanguage(customer=tenant.customer, user=tenant.user, language=self.language)

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> OwnMail:
        return _describe(reader, tenant)


@tenant_action(
    "POST /v1/mail/customer-language", role=TenantRole.OWNER, summary="Choose the customer's language", response=OwnMail
)
class SetOwnCustomerLanguage(SetOwnLanguage, frozen=True, kw_only=True):
    """Sets the language of the e-mails to the customer's address, and to the users who have chosen no language."""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return SetMailLanguage(customer=tenant.customer, language=self.language)


@tenant_action(
    "GET /v1/maintenance", role=TenantRole.READER, summary="List planned maintenance", response=OwnMaintenances
)
class ListOwnMaintenance(TenantQuery, frozen=True, kw_only=True):
    """Only maintenance that concerns the customer's VMs, and has not ended."""

    def fetch(self, reader: Reader, tenant: Tenant) -> OwnMaintenances:
        now_ms = present_time_ms(reader)
        rows = maintenance_records.not_ended(reader, now_ms)
        names = maintenance_records.vms_by_maintenance(reader, tenant.customer, now_ms) if rows else {}
        return OwnMaintenances(
            [
                OwnMaintenance(
                    id=row.id,
                    starts_at=rfc3339(row.starts_at_ms),
                    ends_at=rfc3339(row.ends_at_ms),
                    vms=names[row.id],
                    text=row.text,
                    text_tr=row.text_tr,
                )
                for row in rows
                if row.id in names
            ]
        )


TENANT_API: Final = TenantApi(
    actions=(
        ShowPasswordReset,
        RequestPasswordReset,
        ShowOwnMail,
        SetOwnLanguage,
        SetOwnCustomerLanguage,
        ListOwnMaintenance,
    )
)
