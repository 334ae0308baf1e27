"""Features in twelve areas. A feature is a resource of the API, and declares what it has in a manifest."""
