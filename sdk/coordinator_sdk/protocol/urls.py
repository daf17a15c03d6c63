"""Masks the passwords in URLs, for everything that is printed or logged. Pure.

The patterns do not parse URLs, because those that get printed are often the malformed ones: with an
unescaped ``/`` or ``@`` in the password, or without a scheme.
"""

from __future__ import annotations

import re
from typing import Final

MASK: Final = "***"

# In running text, digits and a slash after the colon are a port and a path.
_IN_TEXT: Final = re.compile(r"(://[^\s:/\[]*:)(?!\d{1,5}/)((?:(?!://)\S)+)(?=@)")
_IN_VALUE: Final = re.compile(
    r"((?:://|^(?![^:]*://))[^:/\[]*:)(?!//)((?:(?!://).)+)(?=@)", re.DOTALL
)
_IN_QUERY: Final = re.compile(r"([?&]\w{0,32}password=)([^\s&]+)", re.IGNORECASE)


def mask_passwords(text: str) -> str:
    """Mask the passwords of the URLs in a message."""
    return _IN_QUERY.sub(rf"\1{MASK}", _IN_TEXT.sub(rf"\1{MASK}", text))


def mask_url(value: str) -> str:
    """Mask the passwords in a value that is meant to be one URL, or a list of them."""
    return _IN_QUERY.sub(rf"\1{MASK}", _IN_VALUE.sub(rf"\1{MASK}", value))


def passwords_in(value: str) -> list[str]:
    """Return the passwords before the hosts in a value, as `mask_url` finds them."""
    return [match[2] for match in _IN_VALUE.finditer(value)]
