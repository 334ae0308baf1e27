"""Ends the creation of VMs whose image is lost with a removed node."""

from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx


def give_up_creations(tx: Tx, node: str) -> None:
    """Fail the creation of each VM that waits for an image which only this node has, and delete the VM.

    Such a VM has never run. Its node retains a disk that it has created already.
    """
    for image in images.uploads_only_on(tx, node):
        problem = images.lost_reason(image)
        for vm in tx.load(
            Vm,
            "SELECT * FROM vm WHERE doomed = '' AND node IN "
            "(SELECT node FROM image_copy WHERE image = ?1 AND state = 'wanted') "
            "AND (image = ?1 OR id IN (SELECT vm FROM vm_option WHERE instr(options, ?1))) "
            "AND id IN (SELECT subject_id FROM operation WHERE kind = 'vm.create' AND state = 'running') ORDER BY id",
            (image.id,),
        ):
            operations.finish(
                tx, vm.id, vm.generation, code="image-lost", problem=problem.text, problem_message=problem
            )
            rows.next_generation(tx, vm.id, power="off", stop_mode="force", doomed="keep")
