# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `miniatures.py`, which documents the model. Only `name_miss` allocates in a lookup.

Between two calls, a record is in use exactly if a miniature holds its key.
"""

cimport cython
from libc.stdint cimport INT64_MAX, UINT32_MAX
from libc.string cimport memmove, memset

from redoubt.data.native.buckets.policy cimport (
    COUNTER_INITIAL,
    RANK_FREQUENCY,
    RANK_RANDOM,
    RANK_RECENCY,
    RANK_TTL,
    decay_since,
    draw_bits,
    increment,
    score_frequency,
)
from redoubt.data.native.memory.allocation cimport CACHE_LINE_BYTES, prefetch_range

cdef extern from *:
    int __builtin_ctzll(unsigned long long value) nogil

cdef enum:
    STEP_MS = 10
    ALL = 255
    MISSED_KEYS_MAX = 2048
    PREFIX_BYTES_MAX = 64
    SCATTER = 18223
    EVICTED = CACHES
    NEVER_STORED = CACHES + 2

cdef int64_t PAST_MS = 8_640_000_000
RECORDS_MAX = CAPACITY


@cython.final
cdef class Miniatures:
    def __cinit__(self, Policy policy not None, double rate, int records_max):
        cdef int slot
        if not 0 < records_max <= CAPACITY:
            raise ValueError(records_max)
        self.policy = policy
        self.threshold = max(1, <uint32_t>(rate * <double>SAMPLE_RANGE))
        self.origin_ms = max(policy.now_ms - PAST_MS, 0)
        self.records_max = records_max
        self.large_bytes = 1LL << 62
        self.free = 1
        for slot in range(records_max - 1):
            self.records[slot * SCATTER % records_max].next = (slot + 1) * SCATTER % records_max + 1

    def rate(self):
        return self.threshold / <double>SAMPLE_RANGE

    def lower_rate(self, double rate):
        _lower_threshold(self, <uint32_t>(min(rate, 1.0) * <double>SAMPLE_RANGE))

    def samples(self, uint64_t identity):
        return is_sampled(self, identity)

    def set_limits(self, list limits not None, double overhead):
        cdef int cache
        if len(limits) != CACHES:
            raise ValueError(limits)
        for cache in range(CACHES):
            self.caches[cache].limit = limits[cache]
        self.overhead = overhead

    def take_misses(self):
        cdef list misses = self.misses
        memset(self.misses, 0, sizeof(self.misses))
        return misses

    def held_bytes(self):
        cdef int cache
        cdef list held = []
        for cache in range(CACHES):
            _evict(self, cache)
            held.append((self.caches[cache].size + self.caches[cache].keys * self.overhead) / self.rate())
        return held

    def grown_share(self):
        cdef int64_t grown = 0, total = 0
        cdef int slot
        for slot in range(self.records_max):
            if self.records[slot].held:
                total += self.records[slot].size
                if 0 < self.read_sizes[slot] < self.records[slot].size:
                    grown += self.records[slot].size - self.read_sizes[slot]
        return grown / <double>max(total, 1)

    cpdef name_miss(self, bytes key):
        if self.missed_keys is not None and self.last_cause < 2 and len(self.missed_keys) < MISSED_KEYS_MAX:
            self.missed_keys.append((key[:PREFIX_BYTES_MAX], self.last_cause))

    cpdef void replaced(self, uint64_t identity) noexcept:
        cdef Record *record = _find(self, identity)
        if record != NULL:
            self.read_sizes[record - self.records] = 0

    cpdef bint access(self, uint64_t identity, bint is_hit, bint reads, bint touches) noexcept:
        cdef Record *record = _find(self, identity)
        cdef int64_t due = 0
        if record != NULL and not _expire(self, record) and not (is_hit and reads):
            _release(self, record)
            record = NULL
        if reads and (record == NULL or record.held != ALL or not is_hit):
            _count(self, identity, record, is_hit)
        if record == NULL:
            return False
        if touches:
            _touch(self, record)
        if reads:
            record.spared = 0 if is_hit else record.held
            if is_hit and not self.read_sizes[record - self.records]:
                self.read_sizes[record - self.records] = record.size
            if is_hit and record.held != ALL:
                if record.due:
                    due = min(_step(self, self.policy.now_ms) + record.ttl, <int64_t>UINT32_MAX)
                _fill(self, record, due, COUNTER_INITIAL)
        return True

    cpdef void write(self, uint64_t identity, int64_t size, int64_t due_ms, bint touches) noexcept:
        cdef Record *record = _find(self, identity)
        if record == NULL:
            self.adopt(identity, size, due_ms, self.policy.now_ms, COUNTER_INITIAL)
            return
        _expire(self, record)
        if touches:
            _touch(self, record)
        self.accessed[record - self.records] = _step(self, self.policy.now_ms)
        if size != record.size or record.held != ALL or due_ms or record.ttl:
            _update(self, record, size, due_ms, COUNTER_INITIAL)

    cpdef void adopt(
        self, uint64_t identity, int64_t size, int64_t due_ms, int64_t accessed_ms, int counter
    ) noexcept:
        cdef uint16_t *chain = _chain(self, identity)
        cdef Record *record
        if _find(self, identity) != NULL:
            return
        if not self.free:
            _lower_threshold(self, self.threshold * 7 // 8)
        if not self.free or not is_sampled(self, identity):
            return
        record = self.records + self.free - 1
        self.free = record.next
        memset(record, 0, sizeof(Record))
        record.identity = identity
        record.next = chain[0]
        chain[0] = record - self.records + 1
        self.count += 1
        self.read_sizes[record - self.records] = 0
        self.accessed[record - self.records] = _step(self, accessed_ms)
        _update(self, record, size, due_ms, counter)

    cpdef void delete(self, uint64_t identity) noexcept:
        cdef Record *record = _find(self, identity)
        cdef uint16_t *found = _fingerprint_at(self, identity)
        if record != NULL:
            _release(self, record)
        if found[0] & ~1 == _fingerprint(identity):
            found[0] = 0

    def flush(self, uint64_t database):
        cdef int slot
        for slot in range(self.records_max):
            if self.records[slot].held and self.records[slot].identity & 0xFFFF == database & 0xFFFF:
                self.delete(self.records[slot].identity)

    def sweep(self, int count):
        cdef Record *record
        for _ in range(count):
            self.swept = self.swept + 1 if self.swept + 1 < self.records_max else 0
            record = self.records + self.swept
            if record.held and not _expire(self, record):
                _release(self, record)


cdef inline uint64_t _mixed(uint64_t identity) noexcept:
    return identity * 0x9E3779B97F4A7C15ULL


cdef inline uint16_t *_chain(Miniatures self, uint64_t identity) noexcept:
    return self.chains + (_mixed(identity) >> 50)


cdef inline uint16_t *_fingerprint_at(Miniatures self, uint64_t identity) noexcept:
    return self.fingerprints + (_mixed(identity) >> 49)


cdef inline uint16_t _fingerprint(uint64_t identity) noexcept:
    return _mixed(identity) >> 32 & 0xFFFC | 2


cdef inline Record *_find(Miniatures self, uint64_t identity) noexcept:
    cdef int link = _chain(self, identity)[0]
    while link:
        if self.records[link - 1].identity == identity:
            return self.records + link - 1
        link = self.records[link - 1].next
    return NULL


cdef inline int64_t _step(Miniatures self, int64_t time_ms) noexcept:
    return min(max((time_ms - self.origin_ms) // STEP_MS, 1), <int64_t>UINT32_MAX)


cdef inline int64_t _accessed_ms(Miniatures self, Record *record) noexcept:
    return self.origin_ms + <int64_t>self.accessed[record - self.records] * STEP_MS


cdef inline bint _is_expired(Miniatures self, Record *record) noexcept:
    return 0 < record.due <= _step(self, self.policy.now_ms + 100)


cdef void _count(Miniatures self, uint64_t identity, Record *record, bint is_hit) noexcept:
    cdef double weight = <double>SAMPLE_RANGE / self.threshold
    cdef int cache, cause, found
    for cache in range(CACHES):
        if record == NULL or not record.held >> cache & 1:
            self.misses[cache] += weight
    if is_hit:
        return
    if record != NULL:
        cause = EVICTED + <int>_is_expired(self, record)
    else:
        found = _fingerprint_at(self, identity)[0]
        cause = EVICTED + (found & 1) if found & ~1 == _fingerprint(identity) else NEVER_STORED
    self.misses[cause] += weight
    self.last_cause = cause - EVICTED


cdef inline void _touch(Miniatures self, Record *record) noexcept:
    cdef int64_t decay, draw
    cdef int cache, before = -1, after = 0
    if self.policy.rank == RANK_FREQUENCY:
        decay = decay_since(self.policy, _accessed_ms(self, record))
        draw = draw_bits(self.policy)
        for cache in range(CACHES):
            if record.counters[cache] != before:  # Most keys have the same counter in all miniatures.
                before = record.counters[cache]
                after = increment(self.policy, max(before - decay, 0), draw)
            record.counters[cache] = after
    self.accessed[record - self.records] = _step(self, self.policy.now_ms)


cdef inline int _expire(Miniatures self, Record *record) noexcept:
    cdef uint32_t now
    cdef int cache
    if record.ttl:
        now = _step(self, self.policy.now_ms)
        for cache in range(CACHES):
            if 0 < record.dues[cache] < now and record.held >> cache & 1:
                _remove(self, record, cache)
    return record.held


cdef void _update(Miniatures self, Record *record, int64_t size, int64_t due_ms, int counter) noexcept:
    cdef int64_t due = _step(self, min(due_ms, 1LL << 62) - self.policy.unix_offset_ms) if due_ms else 0
    cdef int cache, grown
    size = min(size, <int64_t>UINT32_MAX)
    grown = record.held if size > record.size else 0
    for cache in range(CACHES):
        if record.held >> cache & 1:
            self.caches[cache].size += size - record.size
            if due != record.due and not record.spared >> cache & 1:
                _set_due(self, record, cache, due)
    if due and due != record.due:
        record.ttl = max(due - _step(self, self.policy.now_ms), 1)
        record.spared = 0
    record.size = size
    record.due = due
    _fill(self, record, due, counter)
    for cache in range(CACHES):
        if grown >> cache & 1:
            _evict(self, cache)


cdef void _fill(Miniatures self, Record *record, uint32_t due, int counter) noexcept:
    cdef int cache, lacking = record.held ^ ALL
    record.held = ALL
    for cache in range(CACHES):
        if lacking >> cache & 1:
            self.caches[cache].size += record.size
            self.caches[cache].keys += 1
            record.counters[cache] = counter
            _set_due(self, record, cache, due)
            _evict(self, cache)


cdef inline void _mark(Cache *cache, int slot, uint64_t is_evictable) noexcept:
    cdef uint64_t *word = cache.is_evictable + (slot >> 6)
    word[0] = word[0] & ~(1ULL << (slot & 63)) | is_evictable << (slot & 63)


cdef inline void _set_due(Miniatures self, Record *record, int cache, uint32_t due) noexcept:
    record.dues[cache] = due
    _mark(self.caches + cache, record - self.records, due > 0 or not self.policy.is_volatile)


cdef void _evict(Miniatures self, int index) noexcept:
    cdef Cache *cache = self.caches + index
    cdef double limit = cache.limit * (self.threshold / <double>SAMPLE_RANGE)
    cdef Candidate best
    cdef Record *record
    while cache.size + cache.keys * self.overhead > limit and (cache.pooled or _sample(self, index)):
        best = cache.pool[0]
        cache.pooled -= 1
        if cache.pooled:
            memmove(cache.pool, cache.pool + 1, cache.pooled * sizeof(Candidate))
        record = self.records + best.slot
        if not cache.is_evictable[best.slot >> 6] >> (best.slot & 63) & 1:
            continue
        if self.policy.rank == RANK_RANDOM or best.score == _score(self, record, index):
            _remove(self, record, index)
            if not record.held:
                _release(self, record)
            if _sample(self, index):
                prefetch_range(self.records + cache.pool[0].slot, sizeof(Record))
                prefetch_range(self.accessed + cache.hand, 2 * CACHE_LINE_BYTES)


cdef bint _sample(Miniatures self, int index) noexcept:
    cdef Cache *cache = self.caches + index
    cdef bint is_lru = self.policy.rank == RANK_RECENCY
    cdef int slot = cache.hand, word = slot >> 6, empty_words
    cdef uint64_t bits = cache.is_evictable[word] & ~1ULL << (slot & 63)
    cdef int64_t oldest = INT64_MAX
    for _ in range(min(self.policy.samples, <int>POOL_SIZE)):
        empty_words = 0
        while not bits:
            if empty_words == WORDS:
                return False
            empty_words += 1
            word = word + 1 if word + 1 < WORDS else 0
            bits = cache.is_evictable[word]
        slot = word << 6 | __builtin_ctzll(bits)
        bits &= bits - 1
        if is_lru:
            oldest = min(oldest, <int64_t>self.accessed[slot] << 16 | slot)
        else:
            _offer(cache, _score(self, self.records + slot, index), slot)
    cache.hand = slot
    if is_lru:
        _offer(cache, oldest >> 16, oldest & 0xFFFF)
    return True


cdef inline void _offer(Cache *cache, int64_t score, int slot) noexcept:
    cdef int at = cache.pooled
    cdef Candidate *pool = cache.pool
    while at and (score < pool[at - 1].score or (score == pool[at - 1].score and slot < pool[at - 1].slot)):
        if at < POOL_SIZE:
            pool[at] = pool[at - 1]
        at -= 1
    if at < POOL_SIZE:
        pool[at].score = score
        pool[at].slot = slot
        cache.pooled += cache.pooled < POOL_SIZE


cdef inline int64_t _score(Miniatures self, Record *record, int cache) noexcept:
    if self.policy.rank == RANK_FREQUENCY:
        return score_frequency(self.policy, record.counters[cache], _accessed_ms(self, record))
    if self.policy.rank == RANK_RANDOM:
        return draw_bits(self.policy)
    return record.dues[cache] if self.policy.rank == RANK_TTL else self.accessed[record - self.records]


cdef inline void _remove(Miniatures self, Record *record, int cache) noexcept:
    record.held ^= 1 << cache
    self.caches[cache].size -= record.size
    self.caches[cache].keys -= 1
    _mark(self.caches + cache, record - self.records, 0)


cdef void _release(Miniatures self, Record *record) noexcept:
    cdef uint16_t *link = _chain(self, record.identity)
    cdef int cache
    for cache in range(CACHES):
        if record.held >> cache & 1:
            _remove(self, record, cache)
    if is_sampled(self, record.identity):
        _fingerprint_at(self, record.identity)[0] = _fingerprint(record.identity) | _is_expired(self, record)
    while self.records + link[0] - 1 != record:
        link = &self.records[link[0] - 1].next
    link[0] = record.next
    record.next = self.free
    self.free = record - self.records + 1
    self.count -= 1


cdef void _lower_threshold(Miniatures self, uint32_t threshold) noexcept:
    cdef int slot
    self.threshold = max(1, min(self.threshold, threshold))
    for slot in range(self.records_max):
        if self.records[slot].held and not is_sampled(self, self.records[slot].identity):
            _release(self, self.records + slot)
