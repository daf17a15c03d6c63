"""Consumer groups in cluster format 6: a suspect runs alone, and its group waits for that. Pure."""

from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.taking import Selection


class SelectionBefore7(Selection):
    """A `Selection` that gives a suspect only to a consumer without other messages."""

    def _take_redeliveries(self) -> bool:
        group, record = self._group, self._group.record
        if any(session == self._command.session for session, _ in record.alone):
            return False
        if len(record.patterns) > 1 and not self._redeliver(group.all_of("aside", self._id)):
            return False
        return not record.waiting or self._redeliver(group.all_of("again"))

    def _accept_suspect(self, item: records.Item) -> bool:
        # The consumer gets nothing else meanwhile, so that it runs out of work.
        if self.items or self._has_batch():
            return False
        self.is_alone = True
        return self._add(item)

    def _has_batch(self) -> bool:
        """Return whether the consumer's session has messages of this group."""
        group, session = self._group, self._command.session
        batches = group.txn.scan(*group.all_of("batch"), limit=records.BATCHES_COUNTED)
        return any(batch.lease == session for batch in batches)
