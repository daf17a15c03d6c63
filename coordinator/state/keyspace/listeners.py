"""Listeners that learn that one system key has changed, but not how.

Pure. A listener reads the current state itself, so it needs no events, credit or place in the
history. That makes it much cheaper than a watch, which matters where every request has one, as
every waiter for a lock does. Changes that happen before it is called are merged into one call.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Protocol

from .records import SYSTEM

if TYPE_CHECKING:
    from .records import Events


class KeyListener(Protocol):
    """Follows one system key."""

    def key_changed(self) -> None:
        """Handle a possible change of the key; must not raise."""


class KeyListeners:
    """The listeners of a member; `WatchHub` marks and calls them.

    Attributes:
        by_key: The listeners of each key that has any.
        due: The listeners that have yet to be called, in the order of the changes.
    """

    __slots__ = ("_keys", "by_key", "due")

    def __init__(self) -> None:
        self.by_key: dict[bytes, dict[KeyListener, None]] = {}
        self.due: OrderedDict[KeyListener, None] = OrderedDict()
        self._keys: dict[KeyListener, bytes] = {}

    def __len__(self) -> int:
        return len(self._keys)

    def add(self, key: bytes, listener: KeyListener) -> None:
        """Call a listener after each change of a key, instead of the key that it had."""
        if listener in self._keys:
            self.remove(listener)
        self._keys[listener] = key
        self.by_key.setdefault(key, {})[listener] = None

    def remove(self, listener: KeyListener) -> None:
        """Stop calling a listener, even if it is due."""
        key = self._keys.pop(listener, None)
        if key is None:
            return
        self.due.pop(listener, None)
        listeners = self.by_key[key]
        del listeners[listener]
        if not listeners:
            del self.by_key[key]

    def mark(self, events: Events) -> None:
        """Mark the listeners of the changed keys as due."""
        by_key = self.by_key
        for space, event in events:
            if event.kv.key in by_key and space == SYSTEM:
                for listener in by_key[event.kv.key]:
                    self.due[listener] = None

    def mark_all(self) -> None:
        """Mark every listener as due, because any key may have changed."""
        self.due.update(dict.fromkeys(self._keys))

    def call_due(self, most: int) -> int:
        """Call up to ``most`` listeners that are due; return how many were called."""
        due, called = self.due, 0
        while due and called < most:
            called += 1
            due.popitem(last=False)[0].key_changed()
        return called
