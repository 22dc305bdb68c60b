"""Stands in for sentence-transformers, which needs PyTorch. Run this file to download the model.

Every model name gives the real embeddings of all-MiniLM-L6-v2. The other models of the suites have 768
dimensions, so their vectors are padded with zeros, which keeps all distances.
"""

from functools import cache

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"


class SentenceTransformer:
    def __init__(self, name, **options):
        self.padding = 0 if "MiniLM" in name else 384

    def encode(self, texts, **options):
        return np.array([np.pad(embedding_of(text), (0, self.padding)) for text in texts])


@cache
def embedding_of(text):
    tokenizer, session = load()
    ids = np.array([tokenizer.encode(text).ids])
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    mean = session.run(None, inputs)[0][0].mean(axis=0)
    return mean / np.linalg.norm(mean)


@cache
def load():
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return tokenizer, onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)


if __name__ == "__main__":
    load()
