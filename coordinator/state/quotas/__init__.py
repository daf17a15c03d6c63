"""Quotas of namespaces and key prefixes, and the usage that they limit. Pure.

Usage is a function of the live records alone. It is not stored: every member counts it when it
loads a state, and then follows the changes of each entry. So it is equal on all members, in every
format.

``kinds`` says how a record counts and ``owners`` for whom. A ``ledger`` sums up the changes of one
entry, and ``usage`` refuses them or adds them to the ``accounts``. The quotas themselves are
``records`` in the system keyspace, which ``machine.quota_commands`` write.
"""
