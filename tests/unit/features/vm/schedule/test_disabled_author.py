"""An administrator who disables a user learns which schedules of that user still act on VMs."""

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.auth.commands import CreateUser, DisableUser
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.schedule.queries import ListSchedules
from tests.support.feature_engine import ADMIN
from tests.support.node_records import create_vm
from tests.unit.features.access.auth.conftest import FAST_HASHER, PASSWORD

EMAIL = "ada@example.org"


def test_schedule_of_disabled_user_is_named_in_the_answer_and_shows_its_author(engine):
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    user = engine.run(CreateUser(email=EMAIL, password=FAST_HASHER.hash(PASSWORD)))["user"]
    author = Actor("session", user, EMAIL, Role.OPERATOR)
    schedule = engine.run(AddSchedule(vm=vm, what="stop", cron="* * * * *"), actor=author)["schedule"]
    answer = engine.run(DisableUser(user=user))
    listed = ListSchedules(vm=vm).fetch(engine.reader).items
    assert [each["id"] for each in answer["schedules"]] == [schedule]
    assert [(each.id, each.created_by) for each in listed] == [(schedule, EMAIL)]


def test_answer_lists_the_schedules_of_the_user_and_of_the_users_tokens(engine):
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    user = engine.run(CreateUser(email=EMAIL, password=FAST_HASHER.hash(PASSWORD)))["user"]
    author = Actor("session", user, EMAIL, Role.ADMIN)
    engine.run(RecordToken(name="script", role="operator", token_hash="0" * 64), actor=author.through_node())
    for hour, actor in enumerate((author, Actor("token", "t", "script", Role.OPERATOR), ADMIN)):
        engine.run(AddSchedule(vm=vm, what="stop", cron=f"0 {hour} * * *"), actor=actor)
    listed = ListSchedules(vm=vm).fetch(engine.reader).items
    assert [schedule.created_by for schedule in listed] == [EMAIL, "script", "root"]
    assert engine.run(DisableUser(user=user))["schedules"] == [
        {"id": schedule.id, "vm": "default/web", "action": "stop", "cron": schedule.cron} for schedule in listed[:2]
    ]
