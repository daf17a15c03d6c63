"""Checks the page's user. Your `current_user` returns the user's ID, or responds with 401."""

from typing import Annotated

from accounts import current_user
from fastapi import Depends, HTTPException


def page_user(user: str, logged_in: Annotated[object, Depends(current_user)]) -> str:
    if user != str(logged_in):
        raise HTTPException(401)
    return user
