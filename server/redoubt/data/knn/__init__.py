"""K-nearest-neighbor (KNN) search, for the VECTOR fields of indexes and for vector sets.

faiss provides the distance kernels and HNSW graphs. A faiss graph cannot remove a vector, cannot be searched
during an insertion, and grows by copying itself. An insertion also takes about a millisecond, which is too
long for the event loop. This package works around those limits:

1. A write encodes its vector (`codecs`) and appends the code to a flat buffer (`flat_buffer`).
2. A worker thread links batches from the buffer into a graph (`builder`, `insertion`, `hnsw_graph`). After a
   load, stored links take the place of that work (`stored_graph`).
3. A search merges the results of the graphs with brute force over the buffer (`neighbors`).
4. A removal only masks a row of a graph. `compaction` and `repair` later unlink and free the masked rows.

These invariants hold whenever the event loop can serve a client:

- Each vector belongs to exactly one segment: the buffer or one graph. `table.rows` maps its ID to its row,
  and the segment's `ids` maps the row back. Rows change, so work that pauses remembers IDs.
- Links affect only speed and recall. Brute force searches a damaged graph, so a failure loses no vector.
- In a graph that is not damaged, each link leads to a row in the link's layer. faiss does not check links.
- A store runs at most one insertion, and a graph is never compacted during an insertion. The event loop
  reads links only after `Graph.wait_until_idle`.
- faiss only borrows the memory of a graph (`regions`). The event loop reserves room before each insertion.
- The event loop holds no numpy view of a segment, because a region with a view cannot be resized.

Start with `store`. The modules `options`, `libraries` and `builder` are light. The others import numpy and
faiss, so call `libraries.load` before you import them.
"""
