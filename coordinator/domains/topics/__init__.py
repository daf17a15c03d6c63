"""Topics: durable, ordered, replayable publish and subscribe.

A message is a system key that is written once, under its topic and sequence number. `model` has the
records and their invariants, and `api` declares the operations. "One publish" in ARCHITECTURE.md
follows a message through the code.

**Writing.** `publishing` only validates. `commands` applies a publish, `batches`
implements ``publish_many``, and `message_ids` detects a message that is published twice.

**Reading.** A subscription is not replicated: its client keeps the position, and any member can
resume from it. `subscriptions` runs one `fanout` for each namespace, which sends new messages to
the subscriptions that are up to date. The others read stored messages through `replay`, so nothing
is buffered for a slow subscriber. `selection` serves reads without a subscription.

**Removing.** `retention` deletes old messages in bounded slices, and `deletion` deletes whole
topics. A subscriber must learn what it has missed, so `traces` summarizes the topics that are gone,
and `forgotten_gaps` reports them. `lost_messages` does the same after a database failover.

The subpackages build on this. `consumers` shares messages among workers, `delayed` publishes them
later, `retention_rules` sets limits by pattern, and `quotas` fits messages into a quota. `signals`
uses the names and permissions of topics, but stores nothing.
"""
