"""Replaces the names in a request by IDs, among the objects that its actor may use."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.action import Request
from girginosvm.core.errors import (
    NotFound,
    field_error,
)
from girginosvm.core.ids import normalize_id
from girginosvm.core.registry import Registry
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.daemon.api.command_fields import fields_with
from girginosvm.daemon.api.project_rights.admission import admit
from girginosvm.daemon.id_prefix import find_by_id_prefix, is_too_short_to_delete
from girginosvm.features.access.customer.billing import require_billing_scope
from girginosvm.features.backup.deleted.records import refuse_deleted
from girginosvm.state.reader import Reader


class NameResolver:
    """Finds objects by name, ID or the beginning of an ID, with the resolvers of the features."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry

    def resolve_for(self, actor: Actor, request: Any, reader: Reader) -> Any:
        """Return the request with IDs in place of names, if the actor may use these objects."""
        reader.role = actor.role
        if access.needs_grant(actor, request.action.permission):
            return admit(reader, request, actor, self.resolve)
        resolved = self.resolve(request, reader)
        require_billing_scope(reader, resolved, actor)
        return resolved.with_defaults(reader, actor)

    def resolve(self, request: Any, reader: Reader) -> Any:
        """Return the request with IDs in place of names, without a check of rights. Raises NotFound."""
        changes: dict[str, str | tuple[str, ...]] = {}
        kind: type[Request] = type(request)
        for name, resource in fields_with("ref", kind):
            value = getattr(request, name)
            if isinstance(value, tuple):
                changes[name] = tuple(self._find_id(kind, name, resource, text, reader) for text in value)
            elif value:
                changes[name] = self._find_id(kind, name, resource, value, reader)
        return msgspec.structs.replace(request, **changes) if changes else request

    def _find_id(self, kind: type[Request], name: str, resource: str, text: str, reader: Reader) -> str:
        """``name`` is that of the field."""
        resolve, action = self._registry.resolvers[resource], kind.action
        deletes = action.destructive or (action.method == "DELETE" and action.path.endswith("}"))
        resource_id = resolve(reader, text) or resolve(reader, normalize_id(text))
        if resource_id is None and (objects := self._registry.object_names.get(resource)):
            resource_id = find_by_id_prefix(reader, resource, objects, text, deletes=deletes)
        resource_id = resource_id or kind.find_deleted(reader, resource, normalize_id(text))
        if resource_id is None:
            if resource == "vm-backup":
                refuse_deleted(reader, text)
            detail = phrase(
                "{resource} {value} does not exist", resource="VM" if resource == "vm" else resource, value=repr(text)
            )
            if deletes and is_too_short_to_delete(text):
                detail = clauses([detail, phrase("to delete by id, give at least 8 characters")])
            raise NotFound(f"{resource}-missing", detail, errors=(field_error(f"/{name}", detail),))
        return resource_id
