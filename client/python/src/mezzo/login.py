"""Reads the credentials that `mezzo login` has stored. The Go package client/login defines their format."""

import json
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .errors import Error, LoginRequired

LOCAL_CONTEXT = "local"
LOCAL_MASTER = "127.0.0.1:5050"


@dataclass(frozen=True)
class Login:
    """The masters of one cluster, and the credentials for them."""

    masters: tuple[str, ...]  # each is "host:port"
    authority: str = ""  # the trusted certificates in PEM; without any, requests use plain HTTP
    principal: str = ""
    token: str = field(default="", repr=False)
    secret: str = field(default="", repr=False)  # the principal's password, if there is no token
    team: str = ""
    context: str = ""  # its name in the file of logins; empty if it is not stored there


def load(context: str = "", master: str = "") -> Login:
    """Returns the login that a command would use with --context and --master."""
    if not context and not master:
        context, master = os.environ.get("MEZZO_CONTEXT", ""), os.environ.get("MEZZO_MASTER", "")
    folder = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "mezzo")
    stored = _read(folder / "logins.json")
    logins = {entry.get("name", ""): entry for entry in stored.get("logins") or []}
    named = tuple(_address(text) for text in master.split(",") if text)
    current = stored.get("current", "")
    if not context and named:
        listing = [name for name, e in logins.items() if set(named) & {*e["masters"], *e.get("aliases", {}).values()}]
        if len({logins[name].get("authority") for name in listing}) > 1:
            raise Error(f"the contexts {', '.join(listing)} all list {master}: name one of them", reason="invalid")
        context = current if current in listing else next(iter(listing), LOCAL_CONTEXT)
    context = context or current or LOCAL_CONTEXT
    if context == LOCAL_CONTEXT:
        masters = named or (LOCAL_MASTER,)
        host, _, port = masters[0].rpartition(":")
        own = masters[1:] == () and host in ("127.0.0.1", "localhost", "[::1]")
        entry = _read(folder / "local" / f"{port}.json") if own else {}  # `mezzo local` writes it
        team, context = stored.get("local_team", "") if masters == (LOCAL_MASTER,) else "", ""
    elif context in logins:
        entry = logins[context]
        masters, team = tuple(dict.fromkeys([*named, *entry["masters"]])), entry.get("team", "")
    else:
        why = f"there is no context {context!r}: `mezzo context` lists them, `mezzo login --master=HOST` adds one"
        raise LoginRequired(why, reason="not_found")
    if "https://" in master and not entry.get("authority"):
        raise LoginRequired(f"you have no context with a certificate authority for {master}: run `mezzo login --master={master}`")
    credentials = {key: entry.get(key, "") for key in ("authority", "principal", "token", "secret")}
    return Login(masters, team=team, context=context, **credentials)


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_text()))
    except FileNotFoundError:
        return {}
    except (TypeError, ValueError):
        raise LoginRequired(f"{path} is damaged: remove it and run `mezzo login`") from None


def _address(text: str) -> str:
    address = text.strip().removeprefix("https://").removeprefix("http://").rstrip("/")
    if "/" in address:
        raise Error(f"{text} is not the address of a master: write HOST:PORT", reason="invalid")
    return address if ":" in address.rpartition("]")[2] else address + ":5050"
