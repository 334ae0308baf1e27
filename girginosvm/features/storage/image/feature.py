"""The manifest of the feature ``image``."""

from typing import Any, Final

from girginosvm.core.holdings import Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.image import (
    commands,
    distribution_commands,
    distributions,
    downloads,
    iso_files,
    ownership,
    queries,
    responses,
    schema,
    service,
)


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.image.iso_reconciler import IsoReconciler  # only the agent needs them
    from girginosvm.features.storage.image.reconciler import ImageReconciler

    return ImageReconciler(context), IsoReconciler(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.image.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="image",
    resolvers={"image": queries.find_id},
    object_names={"image": "SELECT id, name FROM image"},
    actions=(
        queries.ListImages,
        queries.ShowImage,
        queries.ListMirrorImages,
        commands.PullImage,
        commands.RecordImage,
        distributions.ListDistributions,
        distribution_commands.RecordDistributionImage,
        commands.UploadImage,
        downloads.DownloadImage,
        commands.RemoveImage,
        commands.ReportImage,
        ownership.ChangeImage,
        iso_files.ReportIsoFile,
    ),
    admin_permissions=("image.download",),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "image",
            node=Call(service.fail_downloads_of),
            customer=Block(
                phrase("these images are reserved for it"),
                hint="girginosvm image delete IMAGE",
                named_by="name",
                level=3,
            ),
        ),
        Holding(
            "iso_file",
            node=Delete(),
            image=Block(
                phrase("these nodes have its file in their iso directory"),
                hint=phrase("delete the file in /var/lib/girginosvm/iso; that also deletes the image"),
                named_by="(SELECT name FROM node WHERE id = node)",
            ),
        ),
        Holding(
            "image_copy",
            node=(
                Block(
                    phrase("it has the only copy of these images, and other nodes are still copying them"),
                    hint=phrase("try again when the copies are complete; girginosvm image show IMAGE shows the copies"),
                    named_by="(SELECT name FROM image WHERE id = image)",
                    where=f"state = 'wanted' AND image IN (SELECT id FROM image WHERE source = '{service.UPLOADED}') "
                    "AND (SELECT group_concat(node) FROM image_copy c WHERE c.image = image_copy.image "
                    "AND c.state = 'ready') = ?1",
                    level=3,
                ),
                Call(service.fail_copies_from, level=3),
                Delete(),
            ),
            image=Delete(),
        ),
        Holding("image_gone", node=Delete(), image=Keep()),
        Holding("image_detail", image=Delete()),
    ),
    schema_names={responses.ImageCopy: "Copy"},
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "image.pulling": "download of image {name} from {source} started",
        "image.pulling.unsigned": "download of image {name} from {source} started (not signed)",
        "image.ready": "image {name} was downloaded",
        "image.ready.from": "image {name} was added (source: {source})",
        "image.ready.unsigned": "image {name} was added (source: {source}, not signed)",
        "image.failed": "image {name} could not be downloaded: {why}",
        "image.deleted": "image {name} was deleted",
        "image.newest": "image {name} is still the newest one of its distribution",
        "image.login-set": "the login name of image {name} is {login}",
        "image.login-set.none": "image {name} no longer has a login name",
        "image.renamed": "image {old} was renamed to {name}",
        "image.platform-set": "new VMs from image {name} get system {os}, disk bus {bus} and interface model {model}",
        "image.reserved": "image {name} is reserved for customer {customer}",
        "image.shared": "image {name} is no longer reserved for a customer",
        "image.file-refused": "the ISO file {file} on {node} cannot be used: {why}",
        "image.copied": "image {name} was copied to {node}",
        "image.problem": "image {name} could not be copied to {node}: {why}",
    },
)
