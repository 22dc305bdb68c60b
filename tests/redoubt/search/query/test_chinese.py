"""Chinese terms, affixes and synonyms, checked against the substrings of the documents."""

from __future__ import annotations

import re
from itertools import combinations

from redoubt.search.index.tokenizer import word_batches
from tests.redoubt.search.index.indexed import Indexed
from tests.redoubt.search.server import SearchServer

TEXTS = {
    "a": "我们购买计算机和数据库服务器",
    "b": "北京大学的学生喜欢计算数据",
    "c": "中华人民共和国的redis客户端",
}


def test_text_is_divided_into_words() -> None:
    assert list(word_batches("我们购买 Redis电脑。".encode(), b"chinese")) == [
        "我们 购买 redis 电脑".encode().split()
    ]


def test_terms_and_affixes_match_where_their_closed_ends_are_word_boundaries() -> None:
    indexed = Indexed(
        "LANGUAGE chinese STOPWORDS 0 SCHEMA t TEXT", **{key: {"t": text} for key, text in TEXTS.items()}
    )
    spaced = {
        key: b" ".join(next(word_batches(text.encode(), b"chinese"))).decode() for key, text in TEXTS.items()
    }
    parts = {
        text[first:past] for text in TEXTS.values() for first, past in combinations(range(len(text) + 1), 2)
    }
    for part in sorted(part for part in parts if 1 < len(part) < 7 and not part.isascii()):
        for query in (part, f"{part}*", f"*{part}", f"*{part}*"):
            pattern = " ?".join(query).replace("* ?", "\\S*").replace(" ?*", "\\S*")
            expected = [key for key, text in spaced.items() if re.search(f" {pattern} ", f" {text} ")]
            assert indexed.find(query).split() == expected, query


def test_synonyms_and_highlights_can_span_several_words() -> None:
    client = SearchServer().connect()
    client.run("FT.CREATE news LANGUAGE chinese SCHEMA t TEXT")
    client.run("FT.SYNUPDATE news group 电脑 计算机 pc")
    for key, text in {"a": "购买计算机", "b": "新的电脑", "c": "一台PC", "d": "计算飞机"}.items():
        client.ask("HSET", key, "t", text)
    for query in ("电脑", "计算机", "pc"):
        assert client.found("news", query) == [b"a", b"b", b"c"]
    reply = client.run("FT.SEARCH news 计算机 VERBATIM HIGHLIGHT")
    assert reply == [1, b"a", [b"t", "购买<b>计算机</b>".encode()]]


def test_a_term_also_matches_in_a_document_of_another_language() -> None:
    indexed = Indexed(
        "LANGUAGE_FIELD l SCHEMA t TEXT", a={"t": "新计算机", "l": "chinese"}, b={"t": "my 计算机"}
    )
    assert indexed.find("计算机", language=b"chinese") == "a b"
