"""Every file becomes the same text, however it is encoded, compressed and cut into blocks."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest
from requests import Request

from agentscaler.files import text_files
from agentscaler.files.text_files import read_lines, read_text
from agentscaler.signals.client.credentials import Credentials
from agentscaler.signals.client.servers import Server

TEXT = "Zoë\r\n\r\n名前 🙂\rlast"


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_encodings_give_the_same_text(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str, pack) -> None:
    monkeypatch.setattr(text_files, "_BLOCK_BYTES", 1)
    (file := tmp_path / "file").write_bytes(pack(TEXT.encode(encoding)))
    assert read_text(file) == TEXT
    assert list(read_lines(file)) == ["Zoë\n", "\n", "名前 🙂\n", "last"]


def test_joined_files_lose_their_inner_byte_order_marks(tmp_path: Path) -> None:
    (file := tmp_path / "file").write_bytes("a\n".encode("utf-8-sig") * 2)
    assert read_text(file) == "".join(read_lines(file)) == "a\na\n"


def test_another_encoding_is_refused_with_its_line(tmp_path: Path) -> None:
    (file := tmp_path / "file").write_bytes(b"line\n" * 20_000 + "Müller\n".encode("cp1252"))
    with pytest.raises(ValueError, match="line 20001 is not valid UTF-8"):
        read_text(file)


def test_a_password_has_no_byte_order_mark(tmp_path: Path) -> None:
    (file := tmp_path / "password").write_text("secret\r\n", encoding="utf-8-sig")
    server = Server("main", "http://prometheus:9090", username="me", password_file=str(file))
    request = Credentials(server)(Request("GET", server.url).prepare())
    assert request.headers["Authorization"] == "Basic bWU6c2VjcmV0"  # me:secret
