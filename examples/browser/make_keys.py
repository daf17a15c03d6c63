"""Creates the key that signs tokens, and the key set with which members verify them."""

import json
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from jose import jwk

key = jwk.construct(ec.generate_private_key(ec.SECP256R1()), "ES256")
Path("signing.pem").touch(mode=0o600, exist_ok=False)
Path("signing.pem").write_bytes(key.to_pem())
public = {**key.public_key().to_dict(), "kid": "1"}
Path("keys.json").write_text(json.dumps({"keys": [public]}))
