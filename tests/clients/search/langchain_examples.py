"""LangChain's Redis integrations on Redoubt. `langchain_suite` runs this file in its own environment."""

import os

import pytest
import redis
from langchain_core.embeddings import Embeddings
from langchain_core.language_models import FakeListLLM
from langchain_redis import RedisChatMessageHistory, RedisConfig, RedisSemanticCache, RedisVectorStore
from langchain_tests.integration_tests import VectorStoreIntegrationTests
from redisvl.query.filter import Num, Tag, Text
from sentence_transformers import embedding_of

IS_SHARDED = os.environ["SUITE_TOPOLOGY"] == "sharded"
URL = os.environ["SUITE_URL"]
TEXTS = ["Cats chase mice", "A cat is chasing a mouse", "Dogs guard houses", "Interest rates are rising"]
METADATA = [{"topic": topic, "year": 2020 + n} for n, topic in enumerate(["pets", "pets", "pets", "money"])]
SCHEMA = [{"name": "topic", "type": "tag"}, {"name": "year", "type": "numeric"}]


class MiniLM(Embeddings):
    def embed_query(self, text):
        return embedding_of(text).tolist()

    def embed_documents(self, texts):
        return [self.embed_query(text) for text in texts]


@pytest.fixture
def client(request):
    with (redis.RedisCluster if IS_SHARDED else redis.Redis).from_url(
        URL, **getattr(request, "param", {})
    ) as connected:
        connected.flushall()
        yield connected


def config_of(client, **options):
    config = RedisConfig(index_name="notes", **options)
    config.redis_client = client  # The constructor rejects a cluster client.
    return config


def vector_store(client, embeddings, **options):
    return RedisVectorStore(embeddings, config_of(client, **options))


@pytest.fixture(params=["hash FLAT COSINE", "hash HNSW IP", "json FLAT L2", "json HNSW COSINE"])
def store(client, request):
    names = ("storage_type", "indexing_algorithm", "distance_metric")
    made = vector_store(
        client, MiniLM(), metadata_schema=SCHEMA, **dict(zip(names, request.param.split(), strict=True))
    )
    made.add_texts(TEXTS, METADATA, keys=list("abcd"))
    return made


def texts_of(documents):
    return [document.page_content for document in documents]


class StoreWithIds(RedisVectorStore):
    """The library drops the IDs that a search returns, and so fails ten standard tests with any server."""

    def _build_document_from_result(self, res):
        document = super()._build_document_from_result(res)
        document.id = res["id"].rpartition(":")[2]
        return document


class TestStandard(VectorStoreIntegrationTests):
    @pytest.fixture
    def vectorstore(self, client):
        return StoreWithIds(self.get_embeddings(), config_of(client))


def test_similar_texts_come_first_with_their_distances(store):
    found = store.similarity_search_with_score(TEXTS[0], k=3)
    factor = 2 if store.config.distance_metric == "L2" else 1
    expected = [factor * (1 - embedding_of(TEXTS[0]) @ embedding_of(text)) for text in TEXTS[:3]]
    assert texts_of(document for document, _ in found) == TEXTS[:3]
    assert [score for _, score in found] == pytest.approx(expected, abs=1e-5)


def test_filters_apply_before_the_nearest_neighbors(store):
    filters = [Tag("topic") == "money", (Tag("topic") == "pets") & (Num("year") > 2021), Text("text") % "dog"]
    found = [store.similarity_search("kitten", k=1, filter=one)[0] for one in filters]
    assert texts_of(found) == [TEXTS[3], TEXTS[2], TEXTS[2]]
    assert found[0].metadata == METADATA[3]


def test_a_distance_threshold_limits_the_results(store):
    assert texts_of(store.similarity_search(TEXTS[3], distance_threshold=0.3)) == [TEXTS[3]]


def test_marginal_relevance_skips_a_paraphrase(store):
    found = texts_of(store.max_marginal_relevance_search(TEXTS[0], k=2, fetch_k=3, lambda_mult=0.1))
    assert found == [TEXTS[0], TEXTS[2]]


def test_a_deleted_text_is_not_retrieved(store):
    store.delete(["a"])
    assert texts_of(store.as_retriever(search_kwargs={"k": 1}).invoke(TEXTS[0])) == [TEXTS[1]]


def test_an_existing_index_is_reopened(client):
    vector_store(client, MiniLM()).add_texts(TEXTS)
    reopened = RedisVectorStore.from_existing_index("notes", MiniLM(), redis_client=client)
    assert texts_of(reopened.similarity_search("inflation", k=1)) == [TEXTS[3]]


def test_the_semantic_cache_answers_a_paraphrase(client):
    cache = RedisSemanticCache(MiniLM(), redis_client=client, distance_threshold=0.2, ttl=600)
    model = FakeListLLM(responses=["Paris", "Eight", "Still Paris"], cache=cache)
    prompts = [
        "What is the capital of France?",
        "How many legs has a spider?",
        "What's France's capital city?",
    ]
    assert [model.invoke(prompt) for prompt in prompts] == ["Paris", "Eight", "Paris"]
    cache.clear()
    assert model.invoke(prompts[0]) == "Still Paris"


# The library parses only the RESP2 form of FT.INFO.
@pytest.mark.parametrize("client", [{"protocol": 2}], indirect=True)
def test_the_chat_history_is_ordered_searched_and_cleared(client):
    history, other = (RedisChatMessageHistory(name, redis_client=client) for name in ("user-1", "user-2"))
    other.add_user_message("Dogs bark")
    for text in TEXTS:
        history.add_user_message(text)
    assert [message.content for message in history.messages] == TEXTS
    assert [found["content"] for found in history.search_messages("dog")] == [TEXTS[2]]
    history.clear()
    assert (len(history), len(other)) == (0, 1)
