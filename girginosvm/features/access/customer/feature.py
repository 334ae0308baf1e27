"""The manifest of the feature ``customer``."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.access.customer import billing, commands, project_commands, queries, records, schema

MANIFEST: Final = Feature(
    name="customer",
    resolvers={"customer": records.resolve_customer, "project": records.resolve_project},
    object_names={"customer": "SELECT id, name FROM customer", "project": "SELECT id, name FROM project"},
    actions=(
        queries.ListCustomers,
        queries.ShowCustomer,
        commands.CreateCustomer,
        commands.ChangeCustomer,
        commands.RemoveCustomer,
        queries.ListProjects,
        queries.ShowProject,
        project_commands.CreateProject,
        project_commands.ChangeProject,
        project_commands.RemoveProject,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("project", customer=Delete()),),
    before_command=billing.check_command,
    event_messages={
        "customer.created": "customer {name} was created with project {project}",
        "customer.changed": "customer {name} was changed: {fields}",
        "customer.removed": "customer {name} was deleted",
        "project.created": "project {name} was created",
        "project.changed": "the notes of project {name} were changed",
        "project.handed-over": "project {name} now belongs to customer {customer}",
        "project.handed-over.none": "project {name} now belongs to no customer",
        "project.removed": "project {name} was deleted",
    },
)
