// English texts of the marks on graphs. They are loaded with them.
export default {
  "marks.kind.failover": "Failover",
  "marks.kind.recovery": "Recovery",
  "marks.kind.migration": "Migration",
  "marks.kind.backup": "Backup",
  "marks.one": "{kind}, {time}: {text}",
  "marks.several": "{kind} ({n} times), last at {time}: {text}",
  "marks.more": "{n|1 more event|{n} more events}",
  "marks.since": "Failovers, migrations and backups are marked only from {time} on.",
  "marks.failed": "The marks for failovers, migrations and backups could not be loaded.",
};
