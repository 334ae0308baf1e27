"""Running the cluster: its founding, joins, updates, licences, event log, self-tests and racks."""
