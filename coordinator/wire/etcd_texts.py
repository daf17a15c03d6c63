"""The error texts of etcd's servers, which its clients match byte for byte.

The texts about users and roles are in `coordinator_sdk.protocol.auth`.
"""

from __future__ import annotations

from typing import Final

# Keys, transactions and revisions
KEY_EMPTY: Final = "etcdserver: key is not provided"
KEY_NOT_FOUND: Final = "etcdserver: key not found"
VALUE_PROVIDED: Final = "etcdserver: value is provided"
LEASE_PROVIDED: Final = "etcdserver: lease is provided"
TOO_MANY_OPERATIONS: Final = "etcdserver: too many operations in txn request"
DUPLICATE_KEY: Final = "etcdserver: duplicate key given in txn request"
INVALID_SORT: Final = "etcdserver: invalid sort option"
COMPACTED: Final = "etcdserver: mvcc: required revision has been compacted"
FUTURE_REVISION: Final = "etcdserver: mvcc: required revision is a future revision"
NO_SPACE: Final = "etcdserver: mvcc: database space exceeded"

# Leases
LEASE_NOT_FOUND: Final = "etcdserver: requested lease not found"
LEASE_EXISTS: Final = "etcdserver: lease already exists"
TTL_TOO_LARGE: Final = "etcdserver: too large lease TTL"

# Members
MEMBER_NOT_FOUND: Final = "etcdserver: member not found"
MEMBER_EXISTS: Final = "etcdserver: member ID already exist"
URL_EXISTS: Final = "etcdserver: Peer URLs already exists"
BAD_URLS: Final = "etcdserver: given member URLs are invalid"
NOT_ENOUGH_STARTED: Final = "etcdserver: re-configuration failed due to not enough started members"
NOT_LEARNER: Final = "etcdserver: can only promote a learner member"
NOT_READY: Final = "etcdserver: can only promote a learner member which is in sync with leader"
TOO_MANY_LEARNERS: Final = "etcdserver: too many learner members in cluster"
UNHEALTHY: Final = "etcdserver: unhealthy cluster"
BAD_TRANSFEREE: Final = "etcdserver: bad leader transferee"
TRANSFER_TOOK_TOO_LONG: Final = "etcdserver: request timed out, leader transfer took too long"

# Any call
NO_LEADER: Final = "etcdserver: no leader"
NOT_LEADER: Final = "etcdserver: not leader"
TOO_MANY_REQUESTS: Final = "etcdserver: too many requests"
TOO_LARGE: Final = "etcdserver: request is too large"
TIMED_OUT: Final = "etcdserver: request timed out"
CONNECTION_LOST: Final = "etcdserver: request timed out, possibly due to connection lost"
STOPPED: Final = "etcdserver: server stopped"
WRONG_VERSION: Final = "etcdserver: wrong downgrade target version format"
NO_DOWNGRADE: Final = "etcdserver: invalid downgrade target version"
