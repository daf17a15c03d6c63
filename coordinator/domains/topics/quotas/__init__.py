"""Fits the histories of topics and the backlogs of consumer groups into a quota.

docs/adr/0034-messages-under-a-quota.md has the rule and its reasons. A *scope* is the owner of a
quota: a namespace, or the cluster.

**On the leader**, `leader_task` runs a `survey` of each scope that is three quarters full, and
`policy` turns its measurements into `commands`: which topics to cut, and which groups to mark as
lagging.

**Inside** ``apply``, `admission` refuses a publish for a marked group, and covers the moments in
which the leader is late. It reads the `records` that the leader has left, and its own topic.

`findings` reports the topics that have been cut. `before_11` keeps the rule of older formats.
"""
