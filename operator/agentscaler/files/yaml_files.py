"""Reads user-written files, with or without a byte order mark, and reads and writes YAML the way kubectl parses it.

kubectl follows neither YAML 1.1 nor 1.2: `off` and `y` are booleans and `010` is eight, while `08:30` and `2026-01-31`
are strings. PyYAML would turn the last two into a number and a date, and so validate a different object than the API
server.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Hashable, Iterable, Iterator
from typing import Any, Final

import yaml

_MARKS: Final = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
_TAG: Final = "tag:yaml.org,2002:"
_TRUE: Final = ("true", "yes", "y", "on")
_FALSE: Final = ("false", "no", "n", "off")


def decoded(content: bytes) -> str:
    """Decode a file as UTF-8, or according to its byte order mark, which files from Windows often have.

    Raises:
        ValueError: The content is not valid in that encoding.
    """
    encoding = next((encoding for mark, encoding in _MARKS.items() if content.startswith(mark)), "utf-8")
    try:
        # Concatenated files also have marks in the middle.
        return re.sub("^\ufeff", "", content.decode(encoding), flags=re.MULTILINE)
    except UnicodeDecodeError as error:
        line = content[: error.start].count(b"\n") + 1
        raise ValueError(f"line {line} is not valid UTF-8; save the file as UTF-8") from error


def documents(text: str) -> list[Any]:
    """Parse all documents of a YAML or JSON text into JSON values.

    Raises:
        yaml.YAMLError: The text is neither YAML nor JSON.
    """
    if text.lstrip().startswith("{"):
        try:
            return list(_json_values(text))
        except ValueError:
            pass  # It may be YAML in flow style.
    try:
        return list(yaml.load_all(text, Loader=_KubernetesLoader))
    except yaml.scanner.ScannerError:
        if "\t" not in text or not yaml.__with_libyaml__:
            raise
    return list(yaml.load_all(text, Loader=_TabLoader))


def objects_in(values: Iterable[Any]) -> Iterator[dict[str, Any]]:
    """Yield the Kubernetes objects among parsed documents, including the items of lists."""
    for value in values:
        if isinstance(value, list):
            yield from objects_in(value)
        elif isinstance(value, dict) and isinstance(kind := value.get("kind"), str):
            if not kind.endswith("List") or not isinstance(value.get("items"), list):
                yield value
                continue
            for item in value["items"]:
                if isinstance(item, dict) and kind != "List":  # the API server omits both in a typed list
                    item.setdefault("apiVersion", value.get("apiVersion"))
                    item.setdefault("kind", kind.removesuffix("List"))
            yield from objects_in(value["items"])


def syntax_error(error: yaml.YAMLError, lines_before: int = 0) -> str:
    """Describe a parser error in one line."""
    mark = getattr(error, "problem_mark", None)
    place = f"line {lines_before + mark.line + 1}: " if mark is not None else ""
    return place + (getattr(error, "problem", None) or "it contains binary data")


def dumped(value: Any) -> str:
    """Write a JSON value as YAML that kubectl and any YAML 1.1 parser read back as the same value."""
    return yaml.dump(value, Dumper=_KubernetesDumper, sort_keys=False, allow_unicode=True, width=2**20)


def texts(text: str) -> Any:
    """Parse one YAML document and keep its scalars as strings. A tenant ID, for example, may start with a zero.

    Raises:
        yaml.YAMLError: The text is not YAML.
    """
    return yaml.load(text, Loader=_TextLoader)  # noqa: S506  (a safe loader)


def _json_values(text: str) -> Iterator[Any]:
    """Parse concatenated JSON values, as `kubectl get -o json` and jq write them."""
    decoder = json.JSONDecoder(parse_float=_number)
    at = 0
    while rest := text[at:].lstrip():
        value, length = decoder.raw_decode(rest)
        at = len(text) - len(rest) + length
        yield value


def _number(text: str) -> float | int:
    """Parse a number, as an integer if it is whole. The API server accepts 3.0 and 3e0 as 3."""
    value = float(text)
    return int(value) if value.is_integer() else value


class _TextLoader(yaml.SafeLoader):
    yaml_implicit_resolvers: dict[Any, Any] = {}  # noqa: RUF012  (PyYAML's way; it copies before it adds)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        """Convert keys to strings, as JSON requires."""
        return {_key(key, node): value for key, value in super().construct_mapping(node, deep=deep).items()}


class _KubernetesLoader(_TextLoader):
    def compose_node(self, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        """Let an anchor replace an earlier one of the same name, as the YAML specification and kubectl do."""
        if not self.check_event(yaml.AliasEvent):
            self.anchors.pop(self.peek_event().anchor, None)  # type: ignore[no-untyped-call]
        return super().compose_node(parent, index)

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        """Report a value that does not fit its explicit tag as a syntax error."""
        try:
            return super().construct_object(node, deep=deep)
        except (IndexError, ValueError) as error:
            problem = f"{node.value!r} is not a valid !!{node.tag.rpartition(':')[2]}; remove the tag"
            raise yaml.constructor.ConstructorError(problem=problem, problem_mark=node.start_mark) from error

    def whole(self, node: yaml.ScalarNode) -> int:
        """Parse an integer. A leading zero means octal, and base 60 is not supported."""
        text = node.value.replace("_", "").lower()
        sign, digits = (-1, text[1:]) if text[0] == "-" else (1, text.lstrip("+"))
        return sign * int(digits, 8 if re.fullmatch("0[0-7]+", digits) else 0)

    def fraction(self, node: yaml.ScalarNode) -> float | int:
        """Parse a float, including `.inf` and `.nan`, although JSON has neither."""
        text = node.value.replace("_", "").lower()
        return float(text.replace(".inf", "inf").replace(".nan", "nan")) if text[-1] in "fn" else _number(text)

    def truth(self, node: yaml.ScalarNode) -> bool:
        """Parse a boolean."""
        return node.value.lower() in _TRUE


class _TabLoader(_KubernetesLoader):
    """Parses with libyaml. Like kubectl, and unlike PyYAML's own parser, it accepts tabs before and after a value."""

    def __init__(self, text: str) -> None:
        super().__init__("")
        parser = yaml.CSafeLoader(text)
        vars(self).update({name: getattr(parser, name) for name in ("check_event", "peek_event", "get_event")})


class _KubernetesDumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002
        """Repeat a shared value instead of writing an anchor."""
        return True

    def text(self, value: str) -> yaml.ScalarNode:
        """Quote a string that kubectl would read as another type, such as `y` or `1e3`, and keep lines readable."""
        resolvers = _KubernetesLoader.yaml_implicit_resolvers.get(value[:1], ())
        if re.search("[\x85\u2028\u2029]", value) or any(pattern.match(value) for _, pattern in resolvers):
            return self.represent_scalar(_TAG + "str", value, '"')
        return self.represent_scalar(_TAG + "str", value, "|" if "\n" in value else None)


def _key(key: Hashable, node: yaml.MappingNode) -> str:
    if key is None:
        raise yaml.constructor.ConstructorError(None, None, "a key is empty", node.start_mark)
    return str(key).lower() if isinstance(key, bool) else str(key)


def _resolve(loader: type[_TextLoader], tag: str, pattern: str, first: str) -> None:
    loader.add_implicit_resolver(_TAG + tag, re.compile(f"(?:{pattern})$"), [*first, ""] if tag == "null" else [*first])


_resolve(_TextLoader, "null", "~|null|Null|NULL|", "~nN")
_resolve(_TextLoader, "merge", "<<", "<")
_resolve(
    _KubernetesLoader,
    "bool",
    "|".join(f"{word}|{word.capitalize()}|{word.upper()}" for word in (*_TRUE, *_FALSE)),
    "tTfFyYnNoO",
)
_resolve(
    _KubernetesLoader,
    "int",
    "[-+]?(?:0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO][0-7_]+|0[0-7_]*|[1-9][0-9_]*)",
    "-+0123456789",
)
_resolve(
    _KubernetesLoader,
    "float",
    r"[-+]?(?:\.[0-9]+|[0-9][0-9_]*(?:\.[0-9_]*)?)(?:[eE][-+]?[0-9]+)?|[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)",
    "-+.0123456789",
)
_KubernetesLoader.add_constructor(_TAG + "int", _KubernetesLoader.whole)
_KubernetesLoader.add_constructor(_TAG + "float", _KubernetesLoader.fraction)
_KubernetesLoader.add_constructor(_TAG + "bool", _KubernetesLoader.truth)
_KubernetesDumper.add_representer(str, _KubernetesDumper.text)
