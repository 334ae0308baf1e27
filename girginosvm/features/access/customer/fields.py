"""The fields by which requests name a customer or a project. The log has their IDs."""

from typing import Annotated

from girginosvm.core.fields import field

CustomerRef = Annotated[
    str, field("Customer, by name, ID or external:ID.", resource="customer", min_length=1, max_length=127)
]
ProjectRef = Annotated[str, field("Project, by name or ID.", resource="project", min_length=1, max_length=63)]
