// Turkish texts of the marks on graphs. They are loaded with them.
export default {
  "marks.kind.failover": "Yük devretme",
  "marks.kind.recovery": "Kurtarma",
  "marks.kind.migration": "Taşıma",
  "marks.kind.backup": "Yedekleme",
  "marks.one": "{kind}, {time}: {text}",
  "marks.several": "{kind} ({n} kez), sonuncusu {time}: {text}",
  "marks.more": "{n} olay daha",
  "marks.since": "Yük devretmeler, taşımalar ve yedeklemeler yalnızca {time} tarihinden itibaren işaretlenir.",
  "marks.failed": "Yük devretme, taşıma ve yedekleme işaretleri yüklenemedi.",
};
