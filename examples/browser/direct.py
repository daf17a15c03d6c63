"""Signs short-lived tokens for pages that connect to the cluster directly."""

import time
from pathlib import Path
from typing import Annotated

from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse
from jose import jwt
from page_user import page_user

KEY = Path("signing.pem").read_text()
ISSUER = "https://shop.example.com"
app = FastAPI()


@app.get("/coordinator-token")
def token(user: Annotated[str, Depends(page_user)]):
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": "coordinator", "sub": user, "iat": now, "exp": now + 45}
    signed = jwt.encode(claims, KEY, "ES256", headers={"kid": "1"})
    return PlainTextResponse(signed, headers={"Cache-Control": "no-store"})
