"""Cipher suites by the names that Go, and so etcd, has for them."""

from __future__ import annotations

import difflib
from typing import Final

SUITES: Final[dict[str, str]] = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
}
"""The TLS 1.2 suites: Go's name → OpenSSL's. RC4 and 3DES are broken, and left out."""

TLS13_SUITES: Final = (
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
)
"""The TLS 1.3 suites, which are all secure and always enabled."""


def problems(suites: tuple[str, ...]) -> list[str]:
    """Return the problems of ``--cipher-suites``."""
    names = (*SUITES, *TLS13_SUITES)
    complaints = []
    for suite in suites:
        if suite not in names:
            near = difflib.get_close_matches(suite, names, 1)
            hint = f"did you mean {near[0]}? " if near else ""
            complaints.append(
                f"--cipher-suites {suite}: no such suite; {hint}Supported suites: "
                f"{', '.join(names)}"
            )
    if suites and not complaints and not any(suite in SUITES for suite in suites):
        complaints.append(
            f"--cipher-suites {','.join(suites)}: the list has no TLS 1.2 suite; add one, or set "
            "--tls-min-version TLS1.3"
        )
    return complaints


def openssl_ciphers(suites: tuple[str, ...]) -> str:
    """Format suites as an OpenSSL cipher list."""
    return ":".join(dict.fromkeys(SUITES[suite] for suite in suites if suite in SUITES))
