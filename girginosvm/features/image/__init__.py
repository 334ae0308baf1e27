"""Images that VMs are created from."""

from typing import Any, Final

from girginosvm.core.holdings import Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.image import commands, queries, responses, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.image.reconciler import ImageReconciler  # only the agent needs it

    return (ImageReconciler(context),)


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
        commands.UploadImage,
        commands.RemoveImage,
        commands.ReportImage,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("image", node=Call(service.fail_downloads_of)),
        Holding(
            "image_copy",
            node=(
                Block(
                    phrase("other nodes are still copying these images, which only it has"),
                    hint=phrase("try again when they have them; girginosvm image show IMAGE shows the copies"),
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
    ),
    schema_names={responses.ImageCopy: "Copy"},
    reconcilers=_reconcilers,
    event_messages={
        "image.pulling": "download of image {name} from {source} started",
        "image.pulling.unsigned": "download of image {name} from {source} started (not signed)",
        "image.ready": "image {name} was downloaded",
        "image.ready.from": "image {name} was added (source: {source})",
        "image.ready.unsigned": "image {name} was added (source: {source}, not signed)",
        "image.failed": "image {name} could not be downloaded: {why}",
        "image.deleted": "image {name} was deleted",
        "image.copied": "image {name} was copied to {node}",
        "image.problem": "image {name} could not be copied to {node}: {why}",
    },
)
