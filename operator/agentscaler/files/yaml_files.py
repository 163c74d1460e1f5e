"""Reads and writes YAML the way kubectl parses it, and within the limits on nesting and aliases.

kubectl follows neither YAML 1.1 nor 1.2: `off` and `y` are booleans and `010` is eight, while `08:30` and `2026-01-31`
are strings. PyYAML would turn the last two into a number and a date, and so validate a different object than the API
server.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import islice, pairwise
from math import isinf
from typing import Any, Final

import yaml

from agentscaler.files import limits
from agentscaler.files.json_files import json_values

_TAG: Final = "tag:yaml.org,2002:"
_TRUE: Final = ("true", "yes", "y", "on")
_FALSE: Final = ("false", "no", "n", "off")
_BEFORE_MARKER: Final = re.compile(r"[\r\n](?=(?:---|\.\.\.)(?:\s|\Z))")
"""Precedes a line that begins or ends a document. YAML allows these lines nowhere else, not even in a string."""
_KIND_LINE: Final = re.compile(r"\nkind:(?:[ \t]+([\"']?)(\w+)\1[ \t]*(?:[ \t]#.*|\r)?$)?", re.MULTILINE)
_NO_BREAK: Final = "[\u00a0\u2007\u202f]"
"""Text that was copied from a web page or a chat has these in place of spaces. YAML takes them for letters."""
_PADDED: Final = re.compile(rf"{_NO_BREAK}|\S+{_NO_BREAK}+$")
_JOINED: Final = re.compile(rf"(?:-|\S+:){_NO_BREAK}")
_NO_BREAK_PROBLEM: Final = "the line has a no-break space: replace it with a space, or put the value in quotes"
_TAB_PROBLEM: Final = "the line is indented with a tab: replace it with spaces"


def documents(text: str, budget: limits.Budget | None = None, *, is_typed: bool = True) -> list[Any]:
    """Parse all documents of a YAML or JSON text into JSON values.

    Args:
        text: The documents.
        budget: What the rest of the file has used, if the text is a part of one.
        is_typed: Whether the user has written the text, so that a no-break space beside a value is a mistake. Helm
            removes the quotes of such a value, so its output has to be read as kubectl reads it.

    Raises:
        yaml.YAMLError: The text is neither YAML nor JSON.
        LimitError: The text exceeds a limit.
    """
    budget = budget or limits.Budget()
    if text.lstrip().startswith("{"):
        before = budget.values
        try:
            return list(json_values(text, budget, _number))
        except limits.LimitError:
            raise
        except ValueError:  # It may be YAML in flow style.
            budget.values = before
    loader = _KubernetesLoader if is_typed else _RenderedLoader
    return list(_loaded(loader, text, budget, loader.get_all_data))


def _loaded(kind: type[_TextLoader], text: str, budget: limits.Budget, read: Callable[[_TextLoader], Any]) -> Any:
    """Parse with libyaml, which is quick. If it fails, try PyYAML's own parser, which also accepts `{key:}`."""
    before, failure = (budget.values, budget.characters), None
    if yaml.__with_libyaml__:
        try:
            return read(kind(text, budget, yaml.CSafeLoader(text)))
        except (yaml.scanner.ScannerError, yaml.parser.ParserError) as error:
            budget.values, budget.characters = before
            failure = error
    try:
        return read(kind(text, budget))
    except yaml.scanner.ScannerError as error:
        # Like kubectl, libyaml accepts tabs before and after a value. PyYAML stops there, before the real error.
        raise (failure if failure and "\t" in text else error) from None


def split(text: str) -> list[str]:
    """Cut a text before each line that begins or ends a document, without parsing it.

    Raises:
        LimitError: The text has too many documents.
    """
    starts = [each.end() for each in islice(_BEFORE_MARKER.finditer(text), limits.MAX_DOCUMENTS)]
    if len(starts) == limits.MAX_DOCUMENTS:
        raise limits.LimitError(f"the input exceeds the limit of {limits.MAX_DOCUMENTS:,} documents: pass fewer")
    return [text[start:end] for start, end in pairwise([0, *starts, len(text)])]


def stated_kinds(document: str) -> list[str]:
    """Return the value of each unindented `kind`, without parsing. It is empty unless it is a simple word."""
    return [kind for _, kind in _KIND_LINE.findall(f"\n{document}")]


def single_kind(document: str) -> str | None:
    """Return the kind of a document that evidently contains one object, and not a list."""
    kinds = stated_kinds(document)
    return kinds[0] if len(kinds) == 1 and kinds[0] and not kinds[0].endswith("List") else None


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


def syntax_error(error: yaml.YAMLError, text: str, lines_before: int = 0) -> str:
    """Describe a parser error in one line, which names an invisible character if that is the likely cause."""
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        return "it contains binary data"
    line, problem = invisible_cause(error, text) or (mark.line, getattr(error, "problem", ""))
    return f"line {lines_before + line + 1}: {problem}"


def invisible_cause(error: yaml.YAMLError, text: str) -> tuple[int, str] | None:
    """Return the index of the line with a tab or a no-break space that explains an error, and a description."""
    marks = (getattr(error, name, None) for name in ("problem_mark", "context_mark"))
    # A key without a real space after its colon continues on the next line, where the parser then fails.
    suspects = [index for mark in marks if mark is not None for index in (mark.line, mark.line - 1)]
    lines = re.split(r"\r\n?|\n", text, maxsplit=max(suspects, default=0) + 1)
    for index in (each for each in suspects if 0 <= each < len(lines)):
        if index == suspects[0] and re.match(r"[ -]*\t", lines[index]):
            return index, _TAB_PROBLEM
        if re.search(rf"(?:^|[\s:,-]){_NO_BREAK}|{_NO_BREAK}$", lines[index]):
            return index, _NO_BREAK_PROBLEM
    return None


def dumped(value: Any) -> str:
    """Write a JSON value as YAML that kubectl and any YAML 1.1 parser read back as the same value."""
    return yaml.dump(value, Dumper=_KubernetesDumper, sort_keys=False, allow_unicode=True, width=2**20)


def texts(text: str) -> Any:
    """Parse one YAML document and keep its scalars as strings. A tenant ID, for example, may start with a zero.

    Raises:
        yaml.YAMLError: The text is not YAML.
        LimitError: The text exceeds a limit.
    """
    return _loaded(_TextLoader, text, limits.Budget(), _TextLoader.get_single_data)


def _number(text: str) -> float | int:
    """Parse a number, as an integer if it is whole. The API server accepts 3.0 and 3e0 as 3."""
    value = float(text)
    return int(value) if value.is_integer() else value


class _TextLoader(yaml.SafeLoader):
    yaml_implicit_resolvers: dict[Any, Any] = {}  # noqa: RUF012  (PyYAML's way; it copies before it adds)
    is_typed = True

    def __init__(self, text: str, budget: limits.Budget, parser: object = None) -> None:
        super().__init__(text if parser is None else "")
        if parser is not None:
            vars(self).update({name: getattr(parser, name) for name in ("check_event", "peek_event", "get_event")})
        self._budget = budget
        self._depth = 0
        self._deepest = 0
        """The deepest level within the current node, including the levels that aliases add."""
        self._sizes: dict[yaml.Node, tuple[int, int, int]] = {}
        """The values, characters and levels of each complete node with an anchor."""

    def get_all_data(self) -> list[Any]:
        """Return the value of each document."""
        values = []
        while self.check_data():  # type: ignore[no-untyped-call]
            values.append(self.get_data())
        return values

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node | None:
        """Count each node against the limits, and each alias like the node that it repeats."""
        event, budget = self.peek_event(), self._budget  # type: ignore[no-untyped-call]
        if isinstance(event, yaml.AliasEvent):
            return self._repeat(super().compose_node(parent, index), event)
        # An anchor replaces an earlier one of the same name, as in the YAML specification and in kubectl.
        self.anchors.pop(event.anchor, None)
        values, characters, outer_deepest = budget.values, budget.characters, self._deepest
        is_scalar = isinstance(event, yaml.ScalarEvent)
        budget.spend(1, len(event.value) if is_scalar else 0)
        if self.is_typed and is_scalar and not event.style and not event.value.isascii():
            _reject_no_break_space(event, index)
        self._depth += not is_scalar
        self._deepest = self._depth
        if self._depth > limits.MAX_DEPTH:
            raise limits.too_deep()
        node = super().compose_node(parent, index)
        self._depth -= not is_scalar
        if event.anchor is not None and node is not None:
            self._sizes[node] = (budget.values - values, budget.characters - characters, self._deepest - self._depth)
        self._deepest = max(self._deepest, outer_deepest)
        return node

    def _repeat(self, node: yaml.Node | None, alias: Any) -> yaml.Node:
        if node is None or node not in self._sizes:
            raise yaml.composer.ComposerError(None, None, "remove this recursive alias", alias.start_mark)
        values, characters, levels = self._sizes[node]
        self._budget.spend(values, characters)
        self._deepest = max(self._deepest, self._depth + levels)
        if self._deepest > limits.MAX_DEPTH:
            raise limits.too_deep()
        return node

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        """Convert keys to strings, as JSON requires."""
        return {_key(key, node): value for key, value in super().construct_mapping(node, deep=deep).items()}

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        """Report a value that does not fit its explicit tag as a syntax error."""
        try:
            return super().construct_object(node, deep=deep)
        except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
            problem = f"{node.value!r:.80} is not a valid !!{node.tag.rpartition(':')[2]}; remove the tag"
            raise yaml.constructor.ConstructorError(problem=problem, problem_mark=node.start_mark) from error


class _KubernetesLoader(_TextLoader):
    def whole(self, node: yaml.ScalarNode) -> int:
        """Parse an integer. A leading zero means octal, and base 60 is not supported."""
        text = node.value.replace("_", "").lower()
        sign, digits = (-1, text[1:]) if text[0] == "-" else (1, text.lstrip("+"))
        value = sign * int(digits, 8 if re.fullmatch("0[0-7]+", digits) else 0)
        str(value)  # fails for thousands of digits, which Python can parse in base 16 but not print
        return value

    def fraction(self, node: yaml.ScalarNode) -> float | int | str:
        """Parse a float. As in Go, one that overflows is a string, such as the commit hash `12e4567`."""
        text = node.value.replace("_", "").lower()
        if text[-1] in "fn":  # YAML has `.inf` and `.nan`, although JSON has neither
            return float(text.replace(".inf", "inf").replace(".nan", "nan"))
        return str(node.value) if isinf(float(text)) else _number(text)

    def truth(self, node: yaml.ScalarNode) -> bool:
        """Parse a boolean."""
        return node.value.lower() in _TRUE


class _RenderedLoader(_KubernetesLoader):
    is_typed = False


class _KubernetesDumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002
        """Repeat a shared value instead of writing an anchor."""
        return True

    def text(self, value: str) -> yaml.ScalarNode:
        """Quote a string that kubectl would read as another type, such as `y` or `1e3`, and keep lines readable."""
        resolvers = _KubernetesLoader.yaml_implicit_resolvers.get(value[:1], ())
        has_invisible = re.search("[\x85\u2028\u2029]", value) or _PADDED.match(value) or _JOINED.match(value)
        if has_invisible or any(pattern.match(value) for _, pattern in resolvers):
            return self.represent_scalar(_TAG + "str", value, '"')
        return self.represent_scalar(_TAG + "str", value, "|" if "\n" in value else None)


def _reject_no_break_space(scalar: Any, key: Any) -> None:
    """Refuse an unquoted scalar that has swallowed indentation, or the space after a colon or a dash."""
    follows_key = isinstance(key, yaml.Node) and key.start_mark.line == scalar.start_mark.line
    if _PADDED.match(scalar.value) or (not follows_key and _JOINED.match(scalar.value)):
        raise yaml.composer.ComposerError(None, None, _NO_BREAK_PROBLEM, scalar.start_mark)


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
