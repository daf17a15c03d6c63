"""Steps that several tests take in the dashboard."""

from playwright.sync_api import expect

from tests.dashboard.browser import Tab

SCREEN = {"width": 1280, "height": 800}


def first_screen(tab: Tab, kind: str, *words: str) -> None:
    """Wait until what is wrong, and what to do about it, is seen without scrolling or a click."""
    notice = tab.page.locator(f"[data-finding='{kind}'], [data-outage='{kind}']").first
    for text in words:
        expect(notice).to_contain_text(text, timeout=60_000)
    expect(notice).to_be_in_viewport(ratio=1)


def log_in(tab: Tab, user: str, password: str) -> None:
    """Fill in the form."""
    dialog = tab.page.get_by_role("dialog", name="Log in")
    dialog.get_by_label("User").fill(user)
    dialog.get_by_label("Password").fill(password)
    dialog.get_by_role("button", name="Log in").click()


def record_frames(tab: Tab, frames: list[str]) -> None:
    """Append to a list what the tab sends on the connections that it opens from now on."""
    tab.page.on(
        "websocket", lambda socket: socket.on("framesent", lambda sent: frames.append(str(sent)))
    )


def token_of(tab: Tab) -> str:
    """Return the token that the tabs share."""
    token: str = tab.page.evaluate("JSON.parse(localStorage.coordinatorToken).token")
    return token
