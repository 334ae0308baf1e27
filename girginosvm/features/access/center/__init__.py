"""Centers: nodes that also serve the panel and the API for the whole cluster, on port 1997."""
