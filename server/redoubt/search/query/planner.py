"""Bind a syntax tree to an index and to the options of a command.

The planner resolves fields and parameters, drops stop words, and applies attributes. A node that consists
only of stop words has no clause. An unknown field is an error, except in dialect 1, where it matches nothing.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Final

from redoubt.commands.arguments import integer_between, number
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.field_index import FieldIndex
from redoubt.search.index.index import Index
from redoubt.search.index.numeric_index import GeoIndex, NumericIndex
from redoubt.search.index.shape_index import ShapeIndex
from redoubt.search.index.stemming import stem_of
from redoubt.search.index.tag_index import TagIndex
from redoubt.search.index.text_index import TextIndex
from redoubt.search.index.tokenizer import normalized, tokens
from redoubt.search.index.vector_index import VectorIndex
from redoubt.search.languages import CHINESE, LANGUAGES, characters, lowered, shown
from redoubt.search.query import chinese, clauses, syntax
from redoubt.search.query.clauses import CLAUSES_PER_STEP, Clause, nothing
from redoubt.search.query.field_clauses import AnyTag, GeoRadius, NumericRange, ShapeRelation
from redoubt.search.query.lexer import unescaped
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.patterns import Pattern
from redoubt.search.query.proximity import Phrase, Proximity
from redoubt.search.query.syntax import FieldName, Form, Node, Query, Term, value_of
from redoubt.search.query.text_clauses import FuzzyWord, Scope, Word, WordPattern
from redoubt.search.query.vector_clauses import Knn, VectorRange
from redoubt.search.schema import WEIGHT_MAX

# A phrase is one token of the query, and is planned without a pause.
PHRASE_WORDS_MAX: Final = 4096
_NO_EMPTY: Final = b"Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
_TYPE_NAMES: Final = {
    TagIndex: b"TAG", NumericIndex: b"NUMERIC", GeoIndex: b"GEO", TextIndex: b"TEXT", VectorIndex: b"VECTOR",
    ShapeIndex: b"GEOSHAPE",
}  # fmt: skip
_BOOLEANS: Final = {b"true": True, b"1": True, b"false": False, b"0": False}


class Planner:
    """Builds the clauses for one run of a query."""

    def __init__(self, index: Index, query: Query, options: MatchOptions) -> None:
        self._index = index
        self._query = query
        self._options = options
        self._parameters = options.parameters
        self._slop = -1 if options.slop is None else options.slop
        self._node_count = 0
        self._phrase_words = 0
        self.vector_ranges: list[VectorRange] = []
        self.language = (options.language or index.definition.language).lower()
        if self.language not in LANGUAGES:
            raise CommandError(b"No such language `%b`" % shown(self.language))

    def root(self) -> Work[Clause]:
        """Return the clause for the query without its KNN part."""
        if isinstance(self._query.root, syntax.Everything):
            return clauses.Wildcard()
        lexicon, names = self._index.corpus.lexicon, self._options.infields
        fields = [at for at, field in enumerate(lexicon.fields) if not names or field.name in names]
        scope = Scope(lexicon, frozenset(fields), self._options.expansions_max)
        root = (yield from self._clause(self._query.root, scope)) or nothing()
        root.share(clauses.Allowance())
        return root

    def knn(self) -> Knn | None:
        """Return the KNN part of the query. Call `root` first."""
        query, parameters = self._query, self._parameters
        if query.knn is None:
            return None
        field = self._field(query.knn.field, VectorIndex)
        count, name = query.knn_count(parameters), query.knn_name(parameters)
        assert field is not None and count is not None and name is not None
        self._check_distance_name(name)
        return Knn(field, query.knn, parameters, count, name)

    def _clause(self, node: Node, scope: Scope) -> Work[Clause | None]:
        """Bind a node. None drops out of its parent, whereas `nothing()` empties an intersection."""
        self._node_count += 1
        if not self._node_count % CLAUSES_PER_STEP:
            yield
        match node:
            case syntax.Tags():
                return (yield from self._tags(node))
            case syntax.Predicate():
                return self._predicate(node)
            case Term():
                return self._term(node, scope)
            case syntax.And() | syntax.Or():
                children = []
                for each in node.children:
                    if child := (yield from self._clause(each, scope)):
                        children.append(child)
                if len(children) < 2:
                    return children[0] if children else None
                if isinstance(node, syntax.Or):
                    return clauses.Union(children, scope.label() + b"UNION ")
                return self._intersection(children, scope, self._slop, self._options.inorder)
            case syntax.Not():
                child = yield from self._clause(node.child, scope)
                return child and clauses.Negation([child], b"NOT")
            case syntax.Maybe():
                child = yield from self._clause(node.child, scope)
                return child and clauses.Optional([child], b"OPTIONAL")
            case syntax.InFields():
                fields = {field.number for name in node.fields if (field := self._field(name, TextIndex))}
                return (yield from self._clause(node.child, replace(scope, fields=scope.fields & fields)))
            case syntax.Attributed():
                return (yield from self._attributed(node, scope))
        return clauses.Wildcard()

    def _intersection(self, children: list[Clause], scope: Scope, slop: int, is_ordered: bool) -> Clause:
        """Combine clauses, and check positions only if needed. A negative slop allows any distance."""
        label = scope.label() + b"INTERSECT "
        if slop < 0 and not is_ordered:
            return clauses.Intersection(children, label)
        return Proximity(children, label, self._index.corpus, slop, is_ordered)

    def _attributed(self, node: syntax.Attributed, scope: Scope) -> Work[Clause | None]:
        """Apply attributes.

        `$phonetic` reaches all terms below, but slop and order only the top intersection.
        """
        attributes = node.attributes
        weight, slop, is_ordered = 1.0, self._slop, self._options.inorder
        for name, operand in attributes.items():
            value = value_of(operand, self._parameters)
            error = b"Invalid value (%b) for `%b`" % (shown(value), shown(name))
            if name == b"weight":
                if not 0 <= (weight := number(value, error)) <= WEIGHT_MAX:
                    raise CommandError(error)
            elif name == b"slop":
                slop = integer_between(value, -1, 1 << 32, error)
            elif name not in (b"inorder", b"phonetic"):
                raise CommandError(b"Invalid attribute " + shown(name))
            elif (is_on := _BOOLEANS.get(value.lower())) is None:
                raise CommandError(error)
            elif name == b"inorder":
                is_ordered = is_on
            elif is_on and not scope.has_phonetic_field():
                raise CommandError(b"field does not support phonetics")
            else:
                scope = replace(scope, is_phonetic=is_on)
        if (clause := (yield from self._clause(node.child, scope))) is None:
            return None
        weight = weight if b"weight" in attributes else clause.weight
        if type(clause) in (clauses.Intersection, Proximity) and attributes.keys() & {b"slop", b"inorder"}:
            clause = self._intersection(list(clause.children), scope, slop, is_ordered)
        clause.weight = weight
        return clause

    # Text.

    def _term(self, term: Term, scope: Scope) -> Clause | None:
        """Choose how a term expands, or return None for a stop word. Only a plain word gets a stem."""
        text = lowered(value_of(term.text, self._parameters))
        if term.form is Form.FUZZY:
            return FuzzyWord(scope, unescaped(text), term.distance)
        is_chinese = self.language == CHINESE and not text.isascii()
        if is_chinese and term.form in chinese.AFFIXES:
            return self._chinese_affix(term.form, text, scope)
        if term.form not in (Form.PLAIN, Form.QUOTED):
            return WordPattern(scope, Pattern(term.form, text, self._options.prefix_length_min))
        if not text:
            if not any(b"INDEXEMPTY" in scope.lexicon.fields[each].flags for each in scope.fields):
                raise CommandError(_NO_EMPTY)
            return Word(scope, b"")
        if term.form is Form.QUOTED:
            return self._phrase(self._words(text, scope), scope)
        if self.language == CHINESE and (is_chinese or self._index.synonyms_of(unescaped(text))):
            return self._chinese_term(text, scope)
        if self._is_stop_word(word := unescaped(text)):
            return None
        if self._options.verbatim:
            return Word(scope, word)
        expander = self._options.expander
        stem = b"" if expander == b"SYNONYM" else stem_of(word, self.language)
        if expander == b"SBSTEM":
            return Word(replace(scope, is_phonetic=False), word, stem)
        return Word(scope, word, stem, self._index.synonyms_of(word))

    def _chinese_term(self, text: bytes, scope: Scope) -> Clause | None:
        """Search a term and its synonyms as phrases, because each can consist of several words."""
        has_synonyms = not self._options.verbatim and self._options.expander != b"SBSTEM"
        groups = self._index.synonyms_of(unescaped(text)) if has_synonyms else {}
        synonyms = [synonym for group in groups.values() for synonym in group]
        alternatives = []
        for each in dict.fromkeys([text, *synonyms]):
            alternatives.append(self._phrase(words := self._words(each, scope), scope))
            if len(words) > 1:  # A document in another language has the term as one word.
                alternatives.append(Word(scope, unescaped(each)))
        return _any_of(alternatives, scope)

    def _chinese_affix(self, form: Form, text: bytes, scope: Scope) -> Clause | None:
        """Match an affix inside one word or across several, because Chinese text does not mark word ends."""
        if len(characters(text)) < self._options.prefix_length_min:
            return nothing()
        alternatives: list[Clause | None] = [WordPattern(scope, Pattern(form, text, 1))]
        for word_end, middle, word_start in chinese.divisions(text, form):
            first = [WordPattern(scope, Pattern(Form.SUFFIX, word_end, 1))] if word_end else []
            last = [WordPattern(scope, Pattern(Form.PREFIX, word_start, 1))] if word_start else []
            self._phrase_words += len(first + last)
            alternatives.append(self._phrase([*first, *self._words(middle, scope), *last], scope))
        return _any_of(alternatives, scope)

    def _words(self, text: bytes, scope: Scope) -> list[Clause]:
        """Split a phrase into verbatim words. The limit applies to all phrases of the query together."""
        words = [normalized(token[0]) for token in islice(tokens(text, self.language), PHRASE_WORDS_MAX + 1)]
        self._phrase_words += len(words)
        if self._phrase_words > PHRASE_WORDS_MAX:
            raise CommandError(b"The phrases of the query have more than %d words" % PHRASE_WORDS_MAX)
        return [Word(scope, word) for word in words if not self._is_stop_word(word)]

    def _phrase(self, children: list[Clause], scope: Scope) -> Clause | None:
        if len(children) < 2:
            return children[0] if children else None
        return Phrase(children, scope.label() + b"EXACT ", self._index.corpus, 0, True)

    def _is_stop_word(self, word: bytes) -> bool:
        return word in self._index.corpus.stop_words and not self._options.no_stop_words

    # Other fields.

    def _tags(self, node: syntax.Tags) -> Work[Clause]:
        if (field := self._field(node.field, TagIndex)) is None:
            return nothing()
        tags, patterns = [], []
        for count, terms in enumerate(node.alternatives, 1):
            text = field.normalized(b" ".join([value_of(term.text, self._parameters) for term in terms]))
            if terms[0].form not in (Form.PLAIN, Form.QUOTED):
                ignores_case = b"CASESENSITIVE" not in field.field.flags
                patterns.append(Pattern(terms[0].form, text, self._options.prefix_length_min, ignores_case))
            elif text or b"INDEXEMPTY" in field.field.flags or not isinstance(terms[0].text, bytes):
                tags.append(unescaped(text))
            else:
                raise CommandError(_NO_EMPTY)
            if not count % CLAUSES_PER_STEP:
                yield
        return AnyTag(field, tags, patterns)

    def _predicate(self, node: syntax.Predicate) -> Clause:
        match node:
            case syntax.Range() if numbers := self._field(node.field, NumericIndex):
                return NumericRange(numbers, node, self._parameters)
            case syntax.Circle() if points := self._field(node.field, GeoIndex):
                return GeoRadius(points, node, self._parameters)
            case syntax.Similarity() if vectors := self._field(node.field, VectorIndex):
                clause = VectorRange(vectors, node, self._parameters)
                if clause.alias is not None:
                    self._check_distance_name(clause.alias)
                    self.vector_ranges.append(clause)
                return clause
            case syntax.Spatial() if shapes := self._field(node.field, ShapeIndex):
                return ShapeRelation(shapes, node.relation, value_of(node.shape, self._parameters))
            case syntax.IsMissing():
                return self._missing(node.field)
        return nothing()

    def _missing(self, name: FieldName) -> Clause:
        if (field := self._index.fields.get(name.name)) is None:
            raise _field_error(b"Unknown field", name)
        if b"INDEXMISSING" not in field.field.flags:
            raise CommandError(
                b"'ismissing' requires field '%b' to be defined with 'INDEXMISSING'" % shown(name.name)
            )
        return clauses.Among(field.missing, b"ISMISSING{%b}" % name.name)

    def _field[F: FieldIndex](self, name: FieldName, kind: type[F]) -> F | None:
        """Resolve a field of exactly this type. `isinstance` would accept a GEO field as NUMERIC."""
        field = self._index.fields.get(name.name)
        if type(field) is kind:
            return field
        if self._query.dialect == 1:
            return None
        raise _field_error(b"Expected a %b field" % _TYPE_NAMES[kind] if field else b"Unknown field", name)

    def _check_distance_name(self, name: bytes) -> None:
        if name in self._index.fields:
            raise CommandError(b"Property `%b` already exists in schema" % shown(name))
        for clause in self.vector_ranges:
            if clause.alias == name:
                raise CommandError(b"Property `%b` specified more than once" % shown(name))


def _any_of(alternatives: list[Clause | None], scope: Scope) -> Clause | None:
    children = [clause for clause in alternatives if clause is not None]
    if len(children) < 2:
        return children[0] if children else None
    return clauses.Union(children, scope.label() + b"UNION ")


def _field_error(reason: bytes, name: FieldName) -> CommandError:
    return CommandError(b"%b at offset %d near %b" % (reason, name.offset, shown(name.name)))
