"""Real embeddings for the vector benchmarks: all-MiniLM-L6-v2 over sentences from WordNet.

The first call downloads the model and Debian's `wordnet-base`, and computes for a few minutes. The result is
cached. The model's libraries have their own environment, in which `embed_sentences` runs.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from random import Random
from typing import Final

import numpy as np
from numpy.typing import NDArray

from devcluster.state import cache_directory
from testbed import debian
from testbed.client_libraries import python_with

COUNT: Final = 51_000
PACKAGES: Final = ("onnxruntime==1.32.0", "tokenizers==0.22.1")
WORDS_MIN: Final = 4


def embeddings() -> NDArray[np.float32]:
    """Return COUNT unit vectors in a fixed random order."""
    path = cache_directory() / f"wordnet-minilm-{COUNT}.npy"
    if not path.exists():
        draft = path.with_suffix(".draft.npy")
        command = (python_with(*PACKAGES), "-I", Path(__file__).with_name("embed_sentences.py"), draft)
        subprocess.run(command, input="\n".join(sentences()), text=True, check=True)
        draft.rename(path)
    vectors: NDArray[np.float32] = np.load(path)
    return vectors[Random(1).sample(range(COUNT), COUNT)]


def sentences() -> list[str]:
    """Return the shortest definitions and examples, which are the fastest to embed."""
    found = set()
    for file in debian.unpack_with_dependencies("wordnet-base").glob("usr/share/wordnet/data.*"):
        for gloss in re.findall(r"\| (.*)", file.read_text(encoding="latin-1")):
            found |= {part.strip(' "').lower() for part in gloss.split(";") if len(part.split()) >= WORDS_MIN}
    return sorted(found, key=lambda sentence: (len(sentence), sentence))[:COUNT]
