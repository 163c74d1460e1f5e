"""Server credentials. They are files that may rotate or be missing, and their content never appears in a message."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import requests
from requests.auth import AuthBase, HTTPBasicAuth

from agentscaler.files.text_files import NotTextError, read_text
from agentscaler.signals.client.errors import NotConfigured
from agentscaler.signals.client.servers import Server

Version = tuple[tuple[int, int, int], ...]
"""Changes whenever one of the files changes."""


def lacking(server: Server) -> str:
    """Describe the setting that must be fixed before the server can be queried. Return "" if there is none."""
    if not server.url:
        return f"prometheus.{server.name}.url is not set; set it to http://host:port"
    for field, path, read in _files(server):
        try:
            if path:
                read(path)
        except NotConfigured as error:
            return f"prometheus.{server.name}.{field}: {error}"
    return ""


def tls_version(server: Server) -> Version:
    """Return the version of the TLS files, which are read only when a connection is opened.

    Raises:
        NotConfigured: A file is missing.
    """
    files = (server.ca_file, server.cert_file, server.key_file)
    try:
        found = [Path(path).stat() for path in files if path]
    except OSError as error:
        raise NotConfigured(f"file {error.filename} cannot be read: {error.strerror}") from error
    return tuple((each.st_ino, each.st_size, each.st_mtime_ns) for each in found)


class Credentials(AuthBase):
    """Authenticates requests. The files are read again for each request."""

    def __init__(self, server: Server) -> None:
        self._server = server

    def __call__(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        """Add the configured headers and credentials to a request.

        Raises:
            NotConfigured: A file is missing, or its content cannot be sent.
        """
        server = self._server
        for name, path in server.header_files:
            request.headers[name] = _header(path)
        if server.bearer_token_file:
            request.headers["Authorization"] = f"Bearer {_header(server.bearer_token_file)}"
        elif server.password_file:
            user = _line(server.username_file) if server.username_file else server.username or ""
            # Pass bytes, because requests would encode text as Latin-1.
            HTTPBasicAuth(user.encode(), _line(server.password_file).encode())(request)
        return request


def _files(server: Server) -> Iterator[tuple[str, str | None, Callable[[str], object]]]:
    """Yield the field name, the path and the reader of each credential file."""
    yield "bearerTokenFile", server.bearer_token_file, _header
    yield "usernameFile", server.username_file, _line
    yield "passwordFile", server.password_file, _line
    yield from ((f"headerFiles.{name}", path, _header) for name, path in server.header_files)
    yield "caFile", server.ca_file, _line
    yield "certFile", server.cert_file, _line
    yield "keyFile", server.key_file, _line


def _header(path: str) -> str:
    text = _line(path).strip()
    if not (text and text.isascii() and text.isprintable()):
        raise NotConfigured(f"file {path} is not a valid header value; it must contain one line of ASCII")
    return text


def _line(path: str) -> str:
    try:
        text = read_text(Path(path)).rstrip("\r\n")
    except OSError as error:
        remedy = "add the Secret or its key, or correct the path"
        raise NotConfigured(f"file {path} cannot be read ({error.strerror}); {remedy}") from error
    except NotTextError as error:
        raise NotConfigured(f"file {path} is not UTF-8 text; it must contain the plain value") from error
    except ValueError as error:
        raise NotConfigured(f"file {path}: {error}") from error
    if not text:
        raise NotConfigured(f"file {path} is empty; add the value to the Secret")
    return text
