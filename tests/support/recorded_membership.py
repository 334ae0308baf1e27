"""The part of the recorded log about the cluster itself: members, CA rotation, centers and recovery."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.features.access.center.acme_commands import (
    ChallengeAnswer,
    OrderCertificate,
    PublishChallenges,
    ReportAcmeFailure,
    ReportChallengePort,
    StartAcmeOrder,
    StoreAcmeAccount,
)
from girginosvm.features.access.center.certificate_commands import (
    RemindOfCertificate,
    RemoveCertificate,
    SetCertificate,
    StoreCertificate,
)
from girginosvm.features.access.center.commands import DemoteCenter, PromoteCenter, ReportCenter
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.cluster.comparison_commands import (
    RecordNewDatabase,
    ReportDigests,
    StartComparison,
)
from girginosvm.features.administration.cluster.installation_commands import ReportInstallation
from girginosvm.features.administration.cluster.responses import LostMember
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.cluster.membership.ca_rotation import AdvanceCaRotation, OfferCa, ReportCaTrust, StoreCa
from girginosvm.features.cluster.membership.commands import (
    DrainMember,
    ReportMember,
    SetLeaderPreference,
    UndrainMember,
)
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken, RevokeJoinToken
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.state.row_copies import BroughtRow
from tests.support.feature_engine import ADMIN
from tests.support.log_recorder import ADA, HASH, LogRecorder
from tests.support.member_records import FIRST, SECOND, THIRD, import_vm

FIRST_ADDRESSES = {"address": "192.0.2.10:1995", "api": "192.0.2.10:1996"}
SECOND_ADDRESSES = {"address": "192.0.2.11:1995", "api": "192.0.2.11:1996"}


def record_members(log: LogRecorder) -> None:
    """Nodes join with VMs and are removed. Then the CA is replaced."""
    log.run(ReportMember(member=FIRST, name="m1", **FIRST_ADDRESSES), node=FIRST)
    log.run(ReportVoters(voters=(FIRST,)), node=FIRST)
    log.expect_refusal("not-your-row", ReportMember(member=SECOND, name="m1", **FIRST_ADDRESSES), node=FIRST)
    log.expect_refusal("member-same", ReportMember(member=SECOND, name="m1", **FIRST_ADDRESSES), node=SECOND)
    log.expect_refusal("last-member", RemoveMember(member=FIRST))
    log.run(StoreCa(certificate="PEM", key="sealed:1:x"))
    log.expect_refusal("authority-kept", StoreCa(certificate="PEM", key="sealed:1:y"))
    _record_joins(log)
    log.run(ReportInstallation(address="192.0.2.12", name="m2"), node=FIRST)
    log.run(ReportInstallation(address="192.0.2.13", problem="the host refused the password"), node=FIRST)
    _record_joining_vm(log)
    _record_comparisons(log)
    _record_removal(log)
    _record_ca_rotation(log)
    log.expect_refusal("member-gone", ReportMember(member=THIRD, name="m2", **FIRST_ADDRESSES), node=THIRD)


def _record_comparisons(log: LogRecorder) -> None:
    """Two databases differ, one is replaced, and a later comparison deletes the older reports."""
    members = log.engine.reader.column("SELECT id FROM member ORDER BY id")
    first = log.run(StartComparison(), node=FIRST)["index"]
    for member in members:
        log.run(ReportDigests(member=member, index=first, tables={"vm": member[:8], "node": "1"}), node=member)
    log.expect_refusal("not-your-row", ReportDigests(member=members[1], index=first, tables={}), node=FIRST)
    second = log.run(RecordNewDatabase(member=FIRST, source=members[1]), node=FIRST)["index"]
    assert log.run(ReportDigests(member=FIRST, index=first, tables={}), node=FIRST) == {"recorded": False}
    for member in members:
        log.run(ReportDigests(member=member, index=second, tables={"vm": "2"}), node=member)
    third = log.run(StartComparison(), node=FIRST)["index"]
    log.run(ReportDigests(member=FIRST, index=third, tables={"vm": "3"}), node=FIRST)
    log.run(StartComparison(), node=FIRST)


def _record_joins(log: LogRecorder) -> None:
    """A node joins with a token, and again under another id because its first attempt did not complete."""
    log.run(RecordJoinToken(token_hash="e" * 64), actor=ADA)
    request = {"token_hash": "e" * 64, "member": SECOND, "level": HIGHEST_SUPPORTED} | SECOND_ADDRESSES
    log.expect_refusal("join-token", AdmitMember(name="m2", **(request | {"token_hash": "f" * 64})))
    log.expect_refusal("join-conflicts", AdmitMember(name="m1", **request))
    log.run(AdmitMember(name="m2", **request))
    log.run(AdmitMember(name="m2", **request))
    log.expect_refusal("join-token", AdmitMember(name="m3", **(request | {"member": THIRD})))
    log.run(RecordJoinToken(token_hash="8" * 64), actor=ADA)
    log.run(RevokeJoinToken(token="8" * 12), actor=ADA)
    log.run(RevokeJoinToken(token="8" * 12), actor=ADA)
    log.expect_refusal("join-token-missing", RevokeJoinToken(token="7" * 12))
    log.expect_refusal(
        "join-token", AdmitMember(name="m4", **(request | {"token_hash": "8" * 64, "member": FIRST[:-1] + "9"}))
    )
    log.run(RecordJoinToken(token_hash="9" * 64), actor=ADA)
    log.run(AdmitMember(name="m2", token_hash="9" * 64, member=THIRD, level=HIGHEST_SUPPORTED, **SECOND_ADDRESSES))
    log.expect_refusal("member-gone", ReportMember(member=SECOND, name="m2", **SECOND_ADDRESSES), node=SECOND)
    log.run(ReportMember(member=THIRD, name="m2", **SECOND_ADDRESSES), node=THIRD)


def _record_joining_vm(log: LogRecorder) -> None:
    """The new member imports a VM that was running on it."""
    draft = BroughtRow(table="user_data_draft", secrets={"user_data": "sealed:1:d"})
    vm = msgspec.structs.replace(import_vm(THIRD), user_data="sealed:1:z", rows=(draft,))
    log.expect_refusal("not-your-row", vm)
    log.run(vm, node=THIRD)
    log.expect_refusal("vm-brought", vm, node=THIRD)


def _record_removal(log: LogRecorder) -> None:
    """A member is drained, undrained, made the last choice for leadership, and removed as lost with its VM."""
    log.expect_refusal("member-missing", DrainMember(node="none"))
    assert log.run(DrainMember(node=THIRD), actor=ADA) == {"node": "m2", "machines": ["shop"]}
    log.expect_refusal("last-member", DrainMember(node=FIRST))
    log.run(DrainMember(node=THIRD))
    log.run(UndrainMember(node=THIRD))
    log.expect_refusal("member-missing", SetLeaderPreference(node="none", order="first"))
    assert log.run(SetLeaderPreference(node=THIRD, order="last"), actor=ADA) == {"node": "m2", "order": "last"}
    log.run(SetLeaderPreference(node=THIRD, order="last"))
    log.run(ReportCaTrust(member=THIRD, trusts=1, shows=1), node=THIRD)
    log.expect_refusal("node-has-machines", RemoveMember(member=THIRD))
    log.run(RemoveMember(member=THIRD, lost=True), actor=ADA)
    log.expect_refusal("member-missing", RemoveMember(member=THIRD))


def _record_ca_rotation(log: LogRecorder) -> None:
    """The CA is replaced in three steps, each after all members have reported the one before."""
    offer = OfferCa(certificate="PEM2", ca_key="sealed:1:k2", cluster_key="sealed:1:c2")
    log.run(offer, node=FIRST)
    log.expect_refusal("authority-passed", offer, node=FIRST)
    log.expect_refusal("authority-passed", AdvanceCaRotation(generation=1, phase="alone"))
    log.expect_refusal("authority-passed", AdvanceCaRotation(generation=2, phase="alone"))
    log.run(ReportCaTrust(member=FIRST, trusts=1, shows=1), node=FIRST)
    log.expect_refusal("authority-awaited", AdvanceCaRotation(generation=2, phase="used"))
    log.expect_refusal("not-your-row", ReportCaTrust(member=FIRST, trusts=2, shows=2))
    log.run(ReportCaTrust(member=FIRST, trusts=2, shows=1), node=FIRST)
    log.run(AdvanceCaRotation(generation=2, phase="used"))
    log.expect_refusal("authority-awaited", AdvanceCaRotation(generation=2, phase="alone"))
    log.run(ReportCaTrust(member=FIRST, trusts=2, shows=2), node=FIRST)
    log.run(AdvanceCaRotation(generation=2, phase="alone"))


def record_centers(log: LogRecorder) -> None:
    """A node becomes a center, reports the result, and is demoted."""
    member = log.id("member", "m1")
    url = "https://center.example.net:1997"
    log.expect_refusal("member-missing", PromoteCenter(node="none", public_url=url))
    log.run(PromoteCenter(node=member, public_url=url, admin_email="Eve@example.org", admin_password=HASH), actor=ADA)
    log.run(PromoteCenter(node=member, public_url=url, admin_email="eve@example.org", admin_password=HASH + "3"))
    log.expect_refusal("not-your-row", ReportCenter(node=member, bind="0.0.0.0:1997"))
    log.run(ReportCenter(node=member, problem="cannot listen on 0.0.0.0:1997: Address already in use"), node=member)
    log.run(ReportCenter(node=member, bind="0.0.0.0:1997"), node=member)
    _record_center_certificate(log, member)
    log.expect_refusal("confirm-missing", DemoteCenter(node=member))
    log.run(DemoteCenter(node=member, confirm=True))
    log.expect_refusal("center-missing", DemoteCenter(node=member, confirm=True))
    log.run(ReportCenter(node=member), node=member)


def _record_center_certificate(log: LogRecorder, member: str) -> None:
    """The centers get a certificate, another one for a further name, and return to the cluster's CA."""
    log.expect_refusal("not-looked-up", SetCertificate(cert="PEM"))
    log.expect_refusal("center-certificate-missing", RemoveCertificate())
    values: dict[str, Any] = {"source": "file", "chain": "PEM", "key": "sealed:1:c", "issuer": "Example CA"}
    values |= {"fingerprint": "c" * 64, "valid_from_ms": 0, "valid_until_ms": 7_776_000_000}
    log.expect_refusal("certificate-unsuitable", StoreCertificate(names=("www.example.net",), **values))
    log.run(StoreCertificate(names=("center.example.net",), **values))
    log.run(StoreCertificate(names=("*.example.net", "192.0.2.10"), warning="the chain may be incomplete", **values))
    certificate = log.engine.rows("SELECT created_index FROM center_certificate")[0]["created_index"]
    log.run(RemindOfCertificate(certificate=certificate - 1))
    for _ in range(2):
        log.run(RemindOfCertificate(certificate=certificate))
    _record_acme_orders(log, member, values | {"source": "acme", "names": ("center.example.net",)})
    log.run(RemoveCertificate(), actor=ADA)


def _record_acme_orders(log: LogRecorder, member: str, certificate: dict[str, Any]) -> None:
    """One order fails, one is replaced after a while, and one brings a certificate."""
    account = StoreAcmeAccount(email="ops@example.net", directory="https://ca.example/dir", key="sealed:1:a")
    log.expect_refusal("not-looked-up", OrderCertificate())
    log.expect_refusal("acme-order-passed", StartAcmeOrder(node=member), node=member)
    log.run(account, actor=ADA)
    log.expect_refusal("not-your-row", StartAcmeOrder(node=member))
    first = log.run(StartAcmeOrder(node=member), node=member)["order"]
    log.run(PublishChallenges(order=first, challenges=(ChallengeAnswer("t1", "t1.k"), ChallengeAnswer("t2", "t2.k"))))
    for problem in ("cannot listen on port 80: Address already in use", ""):
        log.run(ReportChallengePort(node=member, order=first, problem=problem), node=member)
    failure = {"code": "acme-challenge", "problem": "the CA could not verify the names"}
    log.run(ReportAcmeFailure(order=first, **failure))
    log.expect_refusal("acme-order-passed", ReportAcmeFailure(order=first, **failure))
    log.expect_refusal("acme-order-passed", StartAcmeOrder(node=member), node=member)
    log.advance_time(300_000)
    second = log.run(StartAcmeOrder(node=member), node=member)["order"]
    log.expect_refusal("acme-order-passed", StartAcmeOrder(node=member, previous=second), node=member)
    log.advance_time(600_000)
    third = log.run(StartAcmeOrder(node=member, previous=second), node=member)["order"]
    log.expect_refusal("acme-order-passed", PublishChallenges(order=second, challenges=()))
    log.expect_refusal("acme-order-passed", StoreCertificate(order=second, **certificate))
    log.run(StoreCertificate(order=third, **certificate))
    log.run(account, actor=ADA)
    fourth = log.run(StartAcmeOrder(node=member), node=member)["order"]
    log.run(ReportAcmeFailure(order=fourth, retry_after_s=3600, **failure))


def record_recovery(log: LogRecorder) -> None:
    """One member continues without the others, also without one that only the Raft configuration contains."""
    fifth, sixth, seventh = (f"{digit * 8}-2222-7333-8444-555555555555" for digit in "567")
    for digit, member in (("5", fifth), ("6", sixth)):
        log.run(
            ReportMember(member=member, name=f"m{digit}", address=f"192.0.2.{digit}:1995", api="192.0.2.5:1996"),
            node=member,
        )
    log.run(ArmHa(dead_after="2s"), actor=ADA)
    command = RecordRecovery(
        member=FIRST,
        recovery="44444444-2222-7333-8444-555555555555",
        gone=(LostMember(fifth, "m5"),),
        rejoin=(LostMember(seventh, "m7"),),
        last_index=7,
        last_term=2,
        proof="m5 burnt; ticket 4711",
    )
    log.expect_refusal("not-your-row", command)
    assert log.run(command, node=FIRST, actor=ADMIN) == {"recorded": True}
    assert log.run(command, node=FIRST, actor=ADMIN) == {"recorded": False}
    removed = log.engine.rows("SELECT name, reason FROM member_gone WHERE reason LIKE '%recovered%' ORDER BY name")
    assert [row["name"] for row in removed] == ["m5", "m6", "m7"]
    assert [row["id"] for row in log.engine.rows("SELECT id FROM member")] == [FIRST]
