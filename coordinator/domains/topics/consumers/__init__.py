"""Consumer groups: workers that share the messages of topics.

Unlike a subscription, a group keeps its progress in the replicated state, so taking and
acknowledging messages are commands. `records` has that state, `operations` declares the requests,
`rules` authorizes them, and `commands` applies them.

**Taking.** A group has a cursor in each topic. `feed` notifies as many consumers as there are
messages, and each then asks for a batch. `taking` selects its messages, and `backlog` supplies the
unread ones in publish order. For that, wildcard patterns have an index, which `deferred` updates in
later entries if a publish affects many groups.

**Settling.** A batch is attached to its consumer's session, so its messages return to the group if
the consumer dies. `open_batch` handles acknowledgement timeouts, and `open_group` handles ordering,
redelivery and dead letters. `suspects` separates the messages that may have crashed a consumer.

**Retention and patterns.** `holding` keeps a topic from deleting what a group has yet to handle.
`group_patterns` lets the consumers of one group use different patterns, and `reliance` refuses the
changes by which one would harm another.

`progress`, `connected`, `totals` and `findings` only report. `before_6` and `before_7` keep the
behavior of older cluster formats.
"""
