"""Creates the reconcilers of the cluster itself. Some of them only work on the leader."""

from __future__ import annotations

from girginosvm.daemon.agent.controllers import Reconciler
from girginosvm.daemon.agent.wiring import Components, Dependencies
from girginosvm.daemon.diagnostics.doctor import Doctor
from girginosvm.daemon.reconcilers.ca_rotation import CaRotationReconciler
from girginosvm.daemon.reconcilers.center import CenterReconciler
from girginosvm.daemon.reconcilers.certificate import CertificateReconciler
from girginosvm.daemon.reconcilers.certificate_order import CertificateOrderReconciler
from girginosvm.daemon.reconcilers.challenge import ChallengeReconciler
from girginosvm.daemon.reconcilers.doctor_findings import FindingsReporter
from girginosvm.daemon.reconcilers.membership import MembershipReconciler
from girginosvm.daemon.reconcilers.portal import PortalReconciler
from girginosvm.daemon.reconcilers.retention import RetentionReconciler
from girginosvm.daemon.reconcilers.split_cluster import SplitClusterDetector
from girginosvm.daemon.secrets import Keyring
from girginosvm.http.certificates.challenge_responder import ChallengeResponder
from girginosvm.http.listener import HttpListener


def membership_reconcilers(
    base: Dependencies,
    components: Components,
    certificates: CertificateReconciler,
    keyring: Keyring,
    listener: HttpListener,
) -> tuple[Reconciler, ...]:
    """Members, keys and centers, how long the log keeps events, and what `doctor` finds."""
    membership, query_database, propose = components.membership, base.readers.read, components.reporter.report
    node, status = components.node_context.node, base.raft_client.status
    context = components.node_context
    doctor = Doctor(
        context,
        membership,
        components.own_host,
        tls_context=components.certificates.client_context,
        reconciler_errors=list,
    )
    return (
        MembershipReconciler(
            membership,
            base.raft_client,
            components.certificates,
            query_database=query_database,
            propose=propose,
            log=base.log,
        ),
        CenterReconciler(
            listener,
            certificates.current_context,
            node=node,
            query_database=query_database,
            propose=propose,
            log=base.log,
        ),
        PortalReconciler(context),
        CaRotationReconciler(
            components.certificates,
            certificates,
            keyring,
            base.config.path("pki", "cluster.key"),
            node=node,
            query_database=query_database,
            propose=propose,
            status=status,
            log=base.log,
        ),
        SplitClusterDetector(membership, base.raft_client, query_database=query_database),
        RetentionReconciler(status=status, query_database=query_database, propose=propose, clock=base.clock),
        FindingsReporter(context, doctor.run_routine_checks),
    )


def certificate_order_reconcilers(
    base: Dependencies, components: Components, keyring: Keyring, responder: ChallengeResponder
) -> tuple[Reconciler, ...]:
    """The certificates of the centers and of the tenant portal, which the cluster orders by ACME."""
    node, query_database = components.node_context.node, base.readers.read
    return (
        ChallengeReconciler(
            responder,
            node=node,
            port=base.config.acme_port,
            portal_host=base.config.portal_bind or base.config.bind,
            query_database=query_database,
            propose=components.reporter.report,
            log=base.log,
        ),
        CertificateOrderReconciler(
            node=node,
            query_database=query_database,
            propose=components.propose,
            decrypt=keyring.decrypt,
            status=base.raft_client.status,
            log_clock=base.log_clock,
            log=base.log,
        ),
    )
