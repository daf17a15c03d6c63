"""Totals of stored records for metrics, updated incrementally so that a scrape is cheap.

A domain declares its tallies in its `coordinator.api.domain_api.DomainApi`. Counting starts with
the first scrape, so a member whose metrics are never read does no work for them.
"""
