"""Index passages with tantivy, and time queries. This script runs in an environment of its own.

Standard input has one passage on each line, and then an empty line. Each further line is a JSON list of
queries. The reply is a line with their average CPU time in milliseconds, for a count and the first 10 hits.
"""

from __future__ import annotations

import importlib
import json
import sys
import time
from itertools import takewhile


def main() -> None:
    tantivy = importlib.import_module("tantivy")
    builder = tantivy.SchemaBuilder()
    builder.add_text_field("body", tokenizer_name="en_stem")
    index = tantivy.Index(builder.build())
    writer = index.writer(1 << 30, 1)
    for passage in takewhile(str.strip, sys.stdin):
        writer.add_document(tantivy.Document(body=passage))
    writer.commit()
    writer.wait_merging_threads()
    index.reload()
    searcher = index.searcher()
    for line in sys.stdin:
        queries, before_s = json.loads(line), time.process_time()
        for query in queries:
            assert searcher.search(index.parse_query(query, ["body"]), 10, count=True).count
        print((time.process_time() - before_s) * 1000 / len(queries), flush=True)


if __name__ == "__main__":
    main()
