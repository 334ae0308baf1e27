"""The tables of offers. An empty ``customer`` stands for all customers and all projects."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE offer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, object TEXT NOT NULL, customer TEXT NOT NULL,
  UNIQUE (kind, object, customer)
) STRICT, WITHOUT ROWID;
CREATE INDEX offer_customer ON offer (customer, kind);
CREATE TRIGGER offer_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM offer WHERE kind = 'plan' AND object = old.name;
END;
""",
        level=3,
    ),
    # Tenants choose an image by its name, which passes to the newer image of a distribution.
    SchemaChange(
        2,
        """
CREATE TRIGGER offer_image_replaced AFTER UPDATE OF successor ON image_detail BEGIN
  UPDATE OR IGNORE offer SET object = new.successor WHERE kind = 'image' AND object = new.image;
END;
""",
        level=4,
    ),
    SchemaChange(
        3,
        """
CREATE TABLE project_offer (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, object TEXT NOT NULL, project TEXT NOT NULL,
  UNIQUE (kind, object, project)
) STRICT, WITHOUT ROWID;
CREATE INDEX project_offer_project ON project_offer (project, kind);
CREATE TRIGGER project_offer_plan_deleted AFTER DELETE ON plan BEGIN
  DELETE FROM project_offer WHERE kind = 'plan' AND object = old.name;
END;
CREATE TRIGGER project_offer_image_replaced AFTER UPDATE OF successor ON image_detail BEGIN
  UPDATE OR IGNORE project_offer SET object = new.successor WHERE kind = 'image' AND object = new.image;
END;
""",
        level=5,
    ),
)
