"""Embeds the lines of standard input with all-MiniLM-L6-v2, and saves the matrix under the given path.

`embeddings` runs this script in an environment that has the model's libraries.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Final

import numpy as np

MODEL: Final = "Xenova/all-MiniLM-L6-v2"
BATCH_SENTENCES: Final = 64


def main() -> None:
    hub, onnx, tokenizers = map(import_module, ("huggingface_hub", "onnxruntime", "tokenizers"))
    tokenizer = tokenizers.Tokenizer.from_file(hub.hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnx.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnx.InferenceSession(hub.hf_hub_download(MODEL, "onnx/model.onnx"), options)
    by_length: dict[int, list[list[int]]] = {}
    for line in sys.stdin:
        tokens = tokenizer.encode(line).ids
        by_length.setdefault(len(tokens), []).append(tokens)
    parts = []
    for group in by_length.values():
        for start in range(0, len(group), BATCH_SENTENCES):
            ids = np.array(group[start : start + BATCH_SENTENCES])
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": 0 * ids}
            parts.append(model.run(None, inputs)[0].mean(axis=1))
    vectors = np.concatenate(parts)
    np.save(sys.argv[1], vectors / np.linalg.norm(vectors, axis=1, keepdims=True))


if __name__ == "__main__":
    main()
