"""The part of the recorded log about roles in single projects."""

from __future__ import annotations

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.auth.token_commands import RecordToken, RevokeToken
from girginosvm.features.access.customer.project_commands import CreateProject
from girginosvm.features.access.grant.commands import GrantAccess, RevokeAccess
from tests.support.log_recorder import HASH, LogRecorder


def record_grants(log: LogRecorder) -> None:
    email, project = "team@example.org", log.run(CreateProject(name="team"))["id"]
    user = log.run(CreateUser(email=email, password=HASH, role="none"))["user"]
    token = log.run(RecordToken(name="team-ci", role="none", token_hash="7a" * 32))["token"]
    actor = Actor("session", user, email, Role.NONE, "192.0.2.9", Role.ADMIN)
    to_token = GrantAccess(who="token:team-ci", project=project, role="operator")
    log.expect_refusal("permission-missing", to_token, actor=actor)
    log.run(GrantAccess(who=email, project=project, role="admin"))
    log.run(to_token, actor=actor)
    log.run(RevokeToken(token=token))
    log.expect_refusal("grant-refused", to_token)
    log.run(RevokeAccess(who=email, project=project))
    log.expect_refusal("grant-missing", RevokeAccess(who=email, project=project))
