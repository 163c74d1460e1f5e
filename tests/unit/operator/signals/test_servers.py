from __future__ import annotations

from typing import Any

import pytest

from agentscaler.signals.client.servers import Server

pytestmark = pytest.mark.varies


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"url": "prometheus:9090"}, "server main: url"),
        ({"url": "ftp://host"}, "must have the form http://host:port"),
        ({"url": "http://me:secret@host"}, "use username and passwordFile"),
        ({"namespace_label": "my label"}, "not a valid label name"),
        ({"matchers": (('a="b"} or up{', "x"),)}, "not a valid label name"),
        ({"timeout_seconds": 0}, "server main: timeoutSeconds must be greater than 0"),
        ({"bearer_token_file": "a", "username": "b", "password_file": "c"}, "mutually exclusive"),
        ({"username": "b"}, "requires both username and passwordFile"),
        ({"key_file": "k"}, "keyFile requires certFile"),
        ({"password_file": "c"}, "requires both username and passwordFile"),
        (
            {"username": "a", "username_file": "b", "password_file": "c"},
            "username and usernameFile are mutually exclusive",
        ),
        ({"headers": (("X Y", "secret"),)}, "header 'X Y' or its value is not valid"),
        ({"headers": (("X-Key", "secret\nsecret"),)}, "header 'X-Key' or its value is not valid"),
        ({"header_files": (("X:Y", "f"),)}, "'X:Y' is not a valid header name"),
        ({"headers": (("X-Key", "secret"),), "header_files": (("x-key", "f"),)}, "header x-key is set twice"),
        ({"headers": (("Authorization", "secret"),), "bearer_token_file": "f"}, "credentials are mutually exclusive"),
    ],
)
def test_invalid_server_error_names_field_and_remedy(fields: dict[str, Any], words: str) -> None:
    with pytest.raises(ValueError, match=words.replace("(", r"\(")) as refused:
        Server(**{"name": "main", "url": "http://host:9090", **fields})
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize(
    ("scrape_interval", "asked", "window"),
    [(5, 60, 60), (15, 60, 60), (16, 60, 120), (30, 60, 120), (30, 300, 300), (5, 90, 120), (200, 60, 600)],
)
def test_a_window_contains_at_least_four_scrapes(scrape_interval: int, asked: int, window: int) -> None:
    assert Server("main", "http://host", scrape_interval_seconds=scrape_interval).window(asked) == window


@pytest.mark.parametrize(("scrape_interval", "seconds"), [(1, 10), (5, 15), (15, 45), (60, 180)])
def test_three_lost_scrapes_make_a_sample_stale(scrape_interval: int, seconds: float) -> None:
    assert Server("main", "http://host", scrape_interval_seconds=scrape_interval).stale_after_seconds == seconds
