"""The wording in which clients receive the state machine's errors.

The request table stores the text of each error, so members of different releases must produce
the same text. A released text therefore stays as it is where it is raised, and is reworded here.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from coordinator_sdk.errors import CoordinatorError

DENIED = "permission denied"
"""How a denial begins, except in the etcd API."""

WORDING = {
    # Locks, semaphores and elections.
    "owner {} shares {} and can't have it alone as well: give it back first, or take it alone "
    "from the start and share it later": (
        "owner {} holds {} in shared mode and cannot upgrade it: release it first, or acquire "
        "it exclusively and share it later"
    ),
    "somebody has lock {} or waits for it: take it, and guard the transaction": (
        "lock {} has a holder or waiters: acquire it, and use it as the transaction's guard"
    ),
    "the fencing token {} of {}/{}/{} is not the live one; nothing was written": (
        "the fencing token {} of {}/{}/{} is not the current one; nothing was written"
    ),
    "waiting for {} would never end: {}": "waiting for {} would deadlock: {}",
    "ticket {} of {} is another request's": (
        "ticket {} of {} belongs to another request; use a new ticket"
    ),
    "ticket {} of {} is another request's: the owner, mode or number of permits differs; use a "
    "new ticket": (
        "ticket {} of {} belongs to a request with a different owner, mode or number of "
        "permits; use a new ticket"
    ),
    "{} is shared: only a lock that somebody holds alone can be handed over": (
        "{} is shared: only an exclusive lock can be handed over"
    ),
    "nobody{} waits for {} alone, and whoever waits for several locks at once can't have all of"
    " them": ("every waiter{} for {} also needs other locks, which are not available"),
    "the queue for {} was changed too often": (
        "the queue for {} has reached its limit of handovers; release the lock instead"
    ),
    "semaphore {} has a limit of {}, not {}: use one number everywhere, or change it with "
    "`resize`": (
        "semaphore {} has a limit of {}, not {}: pass the same limit in every client, or change"
        " it with `resize`"
    ),
    "semaphore {} has {} permits since it was resized: there will never be {}": (
        "semaphore {} was resized to {} permits, so a request for {} cannot be granted"
    ),
    # Groups, latches and rate limits.
    "owner {} is a member of {} already": "owner {} has already joined group {}",
    "owner {} of this session is no member of {} with token {}": (
        "owner {} of this session is not a participant in group {} with token {}"
    ),
    "owner {} is no member of {}": "owner {} is not a participant in group {}",
    "barrier number {} of group {}, at which this member has arrived, is {}, not {}": (
        "this participant has already arrived at barrier number {} of group {}, which is named "
        "{}, not {}"
    ),
    "the members of group {} have changed": "the participants in group {} have changed",
    "a member in reserve waits at no barrier of group {}": (
        "a participant in reserve cannot wait at a barrier of group {}"
    ),
    "{} of {} members of group {} wait at barrier {}, not at {}: all have to come to the same "
    "barriers in the same order": (
        "{} of {} participants in group {} are waiting at barrier {}, not at {}: all must reach"
        " the same barriers in the same order"
    ),
    "group {} is for {} members, not for {}: name the same size everywhere": (
        "group {} expects {} participants, not {}: pass the same size in every client"
    ),
    "group {} has {} parts, not {}: name the same number everywhere": (
        "group {} has {} parts, not {}: pass the same number of parts in every client"
    ),
    "latch {} is for {} arrivals, not for {}: name the same number everywhere, or reset it": (
        "latch {} expects {} arrivals, not {}: pass the same count in every client, or reset "
        "the latch"
    ),
    "latch {} is for {}: name the same everywhere, or reset it": (
        "latch {} expects arrivals from {}: pass the same parties in every client, or reset the"
        " latch"
    ),
    "limit {} is {}, not {}: say the same everywhere, or change it with `resize`": (
        "limit {} is {}, not {}: pass the same rate and burst in every client, or change them "
        "with `resize`"
    ),
    "limit {} has a burst of {} since it was resized: there will never be {} at a time": (
        "limit {} was resized to a burst of {}, so a request for {} units cannot be granted"
    ),
    # Jobs, schedules and services.
    "no run of a job {} has ended": "job {} has no recorded outcome",
    "job {} has run again since": (
        "job {} has run again, so the token no longer identifies its latest run"
    ),
    "job {} is running: forget it when its run has ended": (
        "job {} is running: wait for it to finish before you call `forget`"
    ),
    "a run of {} goes on already": "schedule {} is already running",
    "a run of {} waits for a worker already": (
        "schedule {} already has a run that is waiting for a worker"
    ),
    "instance {} of service {} has been registered by another process since": (
        "instance {} of service {} is now registered by another process"
    ),
    # Topics.
    "id: {} is that of {} of topic {} with another payload; a new message needs an id of its own": (
        "id: {} is already used by {} of topic {} with a different payload; use a new id for "
        "each message"
    ),
    "message {} of this batch is settled already": (
        "message {} of this batch has already been acknowledged or rejected"
    ),
    "these messages of consumer group {} are not this member's any more: all are settled, the "
    "session has ended, or too much time passed without a sign": (
        "this consumer no longer holds these messages of consumer group {}: they are already "
        "settled, its session has ended, or their acknowledgement deadline has passed"
    ),
    "hold: at most {} consumer groups of a namespace hold retention": (
        "hold: can be enabled for at most {} consumer groups in a namespace"
    ),
    "hold: one user may make at most {} work queues of a namespace hold retention": (
        "hold: one user can enable it for at most {} work queues in a namespace"
    ),
    "topic {} is full: consumer group {} holds its messages from {} on, until it has handled "
    "them": (
        "topic {0} is full: consumer group {1} has not yet processed its backlog, which starts at"
        " message {2}. Start or repair its consumers, remove the group if it is obsolete, or raise "
        "the topic's limits"
    ),
    "{} Start or repair its consumers (see `coordctl consumer show {}`), or remove the group if it "
    "is obsolete": "{} Start or repair its consumers, or remove {} if it is obsolete",
    "{}: needs topic:operate on the former patterns of consumer group {}, until a user who has it "
    "rewinds the group": (
        "{}: consumer group {} may still have messages from its former patterns, so this needs "
        "topic:operate on them; ask a user with that permission to rewind the group"
    ),
    # Membership and cluster discovery.
    "here members are added and removed by a vote": (
        "this command applies only to clusters with a shared log, not to Raft clusters"
    ),
    "token: {} exists already": "token: {} already exists",
    "at most {} discovery tokens; each is forgotten two days after it was made": (
        "the limit of {} discovery tokens is reached; each is deleted two days after its creation"
    ),
    "there is no discovery token {}; a token lives for a day, `coordctl discovery new` makes one": (
        "there is no discovery token {}; tokens are valid for one day, and `coordctl discovery "
        "new` creates one"
    ),
    "the discovery token {} has expired: a token lives for a day, `coordctl discovery new` "
    "makes another one": (
        "the discovery token {} has expired after one day; create another with `coordctl "
        "discovery new`"
    ),
    "name: {} is taken by another member of this token, with {}; --name must differ": (
        "name: {} is already registered for this token by the member at {}; choose another --name"
    ),
    "peer_urls[{}]: {} is taken by {} of this token": (
        "peer_urls[{}]: {} is already registered for this token by member {}"
    ),
    "the cluster of this token is complete: {}; a further member joins by `coordctl member add`": (
        "the cluster of this token is complete: {}; add more members with `coordctl member add`"
    ),
    "the cluster of this token is complete: {}; {} is one of them under these URLs and can no "
    "longer change": (
        "the cluster of this token is complete: {}; the registration of {} can no longer be changed"
    ),
    # Retries.
    "this client is not known to the cluster (any more): whether an earlier try of the request "
    "was applied can't be told": (
        "the cluster has no record of this client, so it is unknown whether an earlier attempt "
        "of the request was applied"
    ),
    "the cluster keeps too many outcomes for this user, and has dropped those of this client: "
    "whether an earlier try of the request was applied can't be told": (
        "this client's request outcomes were dropped because its user has too many, so it is "
        "unknown whether an earlier attempt of the request was applied"
    ),
    "request {} is below the floor {} of its client": (
        "request {} cannot be retried: its client has already acknowledged all requests below {}"
    ),
    "too many changes of this client are in flight": (
        "this client has too many writes in flight; wait for some to finish"
    ),
    "only its user is told what became of a change": (
        "the outcome of an earlier attempt is available only to the user who sent it"
    ),
    # Users, namespaces and quotas.
    "domain.name: must not contain `>`; a final `*` matches any suffix": (
        "`>` is only allowed as the last token of a permission's name, as in `orders.>`"
    ),
    "domain.name: `{}` must come last or be followed by a dot, as in `users.{}.*`": (
        "`{}` must end a permission's name or be followed by a dot, as in `users.{}.*`"
    ),
    "domain.namespace: `{}` is only allowed in the name": (
        "`{}` is only allowed in a permission's name, and not in its namespace"
    ),
    "authentication is enabled already": "authentication is already enabled",
    "at most {} users": "the limit of {} users is reached; delete one first",
    "at most {} roles": "the limit of {} roles is reached; delete one first",
    "at most {} role rules": "the limit of {} role rules is reached; delete one first",
    "at most {} API keys": "the limit of {} API keys is reached; revoke one first",
    "at most {} {} quotas": "the limit of {} {} quotas is reached; remove one first",
    "a user has at most {} roles": "a user can have at most {} roles",
    "a role has at most {} permissions": "a role can have at most {} permissions",
    "certificate_names: {} stands for user {}": "certificate_names: {} already belongs to user {}",
    "key: there is an API key of this id": "key: an API key with this ID already exists",
    "users of role rules can log out at most {} unexpired tokens each, and {} together": (
        "too many logouts: users who log in through role rules can revoke at most {} unexpired "
        "tokens each, and {} in total"
    ),
    "namespace: name a namespace or a prefix": "namespace: a namespace or a prefix is required",
    "prefix: not together with namespace": "prefix: cannot be combined with namespace",
    "records: the sessions of {}, with their grants, waiters and instances, may have at most {}"
    " bytes; --quota-backend-bytes changes that": (
        "records: the sessions of {}, with their grants, waiters and instances, may use at most"
        " {} bytes; raise the limit with --quota-backend-bytes"
    ),
    "the keys under {} count in namespace {}, and would be deleted with {}: remove the quota of "
    "that prefix first": (
        "the keys under {} count toward namespace {}, and would be deleted along with {}: remove "
        "the quota of the inner prefix first"
    ),
    "{} is the key prefix of namespace {}, whose keys must count in its usage: set the limits of "
    "the prefix to 0 instead": (
        "{} is the key prefix of namespace {}, so its keys must count toward that namespace: set "
        "the limits of the prefix to 0 instead"
    ),
    "role {} would have more than {} permissions, as its ranges that reach beyond {} are split: "
    "revoke some first": (
        "role {} would have more than {} permissions after splitting the key ranges that extend "
        "beyond {}: revoke some first"
    ),
    # Fields.
    "{}: an id is a number from 1 to 2**63 - 1": "{}: must be from 1 to 2**63 - 1",
    "{}: at most {} characters": "{}: must be at most {} characters",
    "{}: at most {} bytes": "{}: must be at most {} bytes",
    "{} has no meaning for {}": "{}: {} is not a supported value",
}
"""Each stored text and its replacement; ``{}`` stands for a value, which is copied unchanged."""


def _pattern(text: str) -> str:
    """Translate a stored text; atomic groups keep the matching time linear for any name."""
    first, *others = f"{re.escape(text)}\\Z".split(re.escape("{}"))
    return first + "".join(f"(?>(.*?){part})" for part in others)


_PATTERNS = [(re.compile(_pattern(stored)), shown) for stored, shown in WORDING.items()]


def current_wording(message: str) -> str:
    """Return the replacement for a stored text, and any other message unchanged."""
    start = place.end() if (place := re.match(r"messages\[\d+\]: ", message)) else 0
    for pattern, shown in _PATTERNS:
        if match := pattern.match(message, start):
            return message[:start] + shown.format(*match.groups())
    return message


def for_client(error: CoordinatorError) -> CoordinatorError:
    """Return an error in its current wording, with the same code and details."""
    message = current_wording(error.message)
    # A denial without a reason keeps etcd's text, by which clients recognize a revoked secret.
    if message.startswith(f"{PERMISSION_DENIED}: "):
        message = message.replace(PERMISSION_DENIED, DENIED, 1)
    return error if message is error.message else type(error)(message, **error.details)
