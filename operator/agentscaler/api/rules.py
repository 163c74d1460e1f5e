"""Validation rules, each defined once for the API server (CEL) and for the models (Python).

The operator validates again because a stored object can predate the CRD. A test checks that both agree on one corpus.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self

from pydantic import BaseModel, ConfigDict, GetCoreSchemaHandler, GetJsonSchemaHandler, model_validator
from pydantic.alias_generators import to_camel
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema, PydanticCustomError, core_schema

from agentscaler.api.quantity import parse_size

VALIDATIONS = "x-kubernetes-validations"


@dataclass(frozen=True, slots=True)
class Rule:
    """A validation rule."""

    cel: str
    """The CEL expression. Empty if the API server enforces the rule by other means."""
    message: str
    """The error message, which names the field and the fix."""
    holds: Callable[[Any], bool] | None = None
    """The same rule in Python. None if it compares with the old object, which only the API server has."""
    field_path: str = ""
    """The field on which the error is reported, relative to the value, such as `.max`."""

    def as_validation(self) -> dict[str, str]:
        """Return the rule as an entry of `x-kubernetes-validations`."""
        validation = {"rule": self.cel, "message": self.message}
        return validation | {"fieldPath": self.field_path} if self.field_path else validation

    def validate(self, value: Any) -> None:
        """Raise a pydantic error if the value violates the rule."""
        if self.holds is not None and not self.holds(value):
            raise PydanticCustomError("rule", self.message, {"field_path": self.field_path})


def _validations(rules: Sequence[Rule]) -> JsonSchemaValue:
    validations = [rule.as_validation() for rule in rules if rule.cel]
    return {VALIDATIONS: validations} if validations else {}


@dataclass(frozen=True, slots=True)
class Checked:
    """A field annotation that adds validation rules and extra schema keys."""

    rules: tuple[Rule, ...] = ()
    schema: tuple[tuple[str, Any], ...] = ()
    """Key-value pairs, with tuples for lists, because annotations must be hashable."""

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_after_validator_function(self._validate, handler(source))

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        added = {key: list(value) if isinstance(value, tuple) else value for key, value in self.schema}
        return handler(schema) | added | _validations(self.rules)

    def _validate(self, value: Any) -> Any:
        for rule in self.rules:
            rule.validate(value)
        return value


class Model(BaseModel):
    """Base of all API models: frozen, camelCase on the wire, no unknown fields, no implicit conversions."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", strict=True, alias_generator=to_camel, use_attribute_docstrings=True
    )
    rules: ClassVar[Sequence[Rule]] = ()

    @model_validator(mode="after")
    def _validate_rules(self) -> Self:
        for rule in self.rules:
            rule.validate(self)
        return self

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        json_schema = handler.resolve_ref_schema(handler(schema))
        json_schema.update(_validations(cls.rules))
        return json_schema


def ordered(*, initial: bool = True, size: bool = False) -> tuple[Rule, ...]:
    """Return the rules for min <= initial <= max. Each applies only if both of its fields are set.

    Args:
        initial: Whether the model has an `initial` field.
        size: Whether the fields are sizes instead of integers.
    """

    def rule(low: str, high: str, reported: str, message: str) -> Rule:
        def holds(value: Any) -> bool:
            one, other = getattr(value, low), getattr(value, high)
            if one is None or other is None:
                return True
            return bool(parse_size(one) <= parse_size(other) if size else one <= other)

        less = (
            f"quantity(string(self.{low})).compareTo(quantity(string(self.{high}))) <= 0"
            if size
            else f"self.{low} <= self.{high}"
        )
        return Rule(f"!has(self.{low}) || !has(self.{high}) || {less}", message, holds, f".{reported}")

    bounds = rule("min", "max", "min", "min must not be above max: lower min or raise max")
    if not initial:
        return (bounds,)
    return (
        bounds,
        rule("min", "initial", "initial", "initial must not be below min: raise initial or lower min"),
        rule("initial", "max", "initial", "initial must not be above max: lower initial or raise max"),
    )
