"""What a text does that matters to other helpers. clients/DESIGN.md lists the effects."""

from __future__ import annotations

from typing import NamedTuple

#: The effects that concern a temporary table.
TEMPORARY = ("drops", "empties", "keeps", "fills")


class Effect(NamedTuple):
    kind: str
    #: The table or cursor. It is empty if the effect has none, or if it is unknown.
    name: str = ""


#: The effect `locks` of a function or procedure, whose tables the text does not show.
HIDDEN_LOCKS = Effect("locks", "*")


class Effects(NamedTuple):
    found: frozenset[Effect] = frozenset()
    #: All names in the text's code, the functions that it calls, and the tables that it writes.
    words: frozenset[str] = frozenset()
    calls: frozenset[str] = frozenset()
    written: frozenset[str] = frozenset()

    def has(self, *kinds: str) -> bool:
        return any(effect.kind in kinds for effect in self.found)

    def list_names(self, *kinds: str) -> set[str]:
        return {effect.name for effect in self.found if effect.kind in kinds}
