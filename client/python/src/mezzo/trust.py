"""Connects only to masters. Agents have certificates from the same authority, and must never get a user's token."""

import re
import socket
import ssl
from functools import lru_cache
from typing import Any

from .login import Login


def connect(login: Login, host: str, port: int, listed: bool, timeout: float) -> ssl.SSLSocket:
    """Returns a connection to a master, by the rules of the Go package client/login.

    The cluster's own authority may vouch for any address. Another authority must vouch for the name of a listed master.
    """
    own, every = _contexts(login.authority)
    try:
        return _handshake(own, host, port, timeout)
    except ssl.SSLCertVerificationError:
        if not listed:
            raise
    return _handshake(every, host, port, timeout)


def _handshake(context: ssl.SSLContext, host: str, port: int, timeout: float) -> ssl.SSLSocket:
    with socket.create_connection((host, port), timeout) as plain:
        secure = context.wrap_socket(plain, server_hostname=host)
    subject = _subject(secure.getpeercert())
    if subject.get("organizationName") == "mezzo" and subject.get("organizationalUnitName") != "master":
        secure.close()
        raise ssl.SSLCertVerificationError(1, "the server has the certificate of a machine that is not a master")
    return secure


@lru_cache(maxsize=16)
def _contexts(authority: str) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Returns a context that trusts the cluster's own roots, and one that trusts all roots but checks names."""
    own, every = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    own.check_hostname = False
    every.load_verify_locations(cadata=authority)
    for root, encoded in zip(every.get_ca_certs(), every.get_ca_certs(binary_form=True)):
        if _is_cluster_root(root):
            own.load_verify_locations(cadata=encoded)
    own.set_alpn_protocols(["http/1.1", "mezzo-cluster"])  # asks for the certificate from the cluster's own authority
    return own, every


def _is_cluster_root(root: Any) -> bool:
    """Reports whether a cluster made this root: its name then has the first digits of its serial number, in base 36."""
    name = re.fullmatch(r"mezzo ([0-9a-z]{8})", _subject(root).get("commonName", ""))
    serial = int(root["serialNumber"], 16)
    while serial >= 36**8:
        serial //= 36
    return name is not None and int(name[1], 36) == serial


def _subject(certificate: Any) -> dict[str, str]:
    return {key: value for part in certificate["subject"] for key, value in part}
