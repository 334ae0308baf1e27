"""The sentence about a VM says if its backups would be lost together with its host."""

from girginosvm.features.backup.vm_summary.backups import BackupSubject, backup_choices
from girginosvm.features.backup.vm_summary.queries import summary_of
from tests.support.policy_cluster import PolicyCluster

ONLY_ON_HOST = ", backed up nightly but only to its own host, "


def test_sentence_warns_until_the_backups_are_copied_off_the_host(cluster: PolicyCluster) -> None:
    vm = cluster.create_vm("web")
    cluster.destination = cluster.add_destination("own")
    cluster.set(all_vms=True)
    assert ONLY_ON_HOST in summary_of(cluster.engine.reader, vm).says
    cluster.set(copy_to=cluster.add_destination("second"))
    assert ONLY_ON_HOST in summary_of(cluster.engine.reader, vm).says
    cluster.set(copy_to=cluster.add_destination("far", shared=True))
    assert ", backed up nightly, " in summary_of(cluster.engine.reader, vm).says


def test_choice_of_a_policy_says_whether_its_backups_stay_on_the_host(cluster: PolicyCluster) -> None:
    def stays() -> list[bool]:
        return [choice.own_disk for choice in backup_choices(cluster.engine.reader, BackupSubject("default"))]

    cluster.destination = cluster.add_destination("own")
    cluster.set(tags=("keep",))
    assert stays() == [True]
    cluster.set(copy_to=cluster.add_destination("far", shared=True))
    assert stays() == [False]
