# cython: language_level=3
"""The C interface of `policy.pyx`. The functions are inline, because every access to a key runs them."""

cimport cython
from libc.stdint cimport int64_t, uint32_t, uint64_t

cdef enum:
    # These mirror `ranks.py` and `policy.py`.
    RANK_RECENCY = 1
    RANK_FREQUENCY = 2
    RANK_TTL = 3
    RANK_RANDOM = 4
    TOUCHES = 1
    READS = 2
    WRITES = 4
    COUNTER_INITIAL = 5
    COUNTER_MAX = 255
    RECENCY_MS = 20
    RECENCY_MASK = 0x3FFFFFFF
    FREQUENCY_MS = 500
    FREQUENCY_MASK = 0x7FFFFF
    MINUTE_MS = 60000
    DECAY_MINUTES_MAX = 0x20000


@cython.final
cdef class Policy:
    cdef public int rank
    cdef public bint is_volatile
    cdef public int64_t log_factor
    cdef public int64_t decay_minutes
    cdef public int samples
    cdef public int64_t now_ms
    cdef public int64_t unix_offset_ms
    cdef public int64_t started_ms
    cdef public bint is_untouched
    cdef uint64_t random


cdef inline uint32_t encode_time(Policy policy, int64_t idle_ms, int64_t step_ms, int64_t mask) noexcept:
    return max(policy.now_ms - min(idle_ms, mask * 3 // 4 * step_ms), 0) // step_ms & mask


cdef inline int64_t decode_time(Policy policy, int64_t time, int64_t step_ms, int64_t mask) noexcept:
    cdef int64_t now = policy.now_ms // step_ms
    return max(now - ((now - time) & mask), 0) * step_ms


cdef inline uint32_t make_stamp(Policy policy, int64_t idle_ms, uint32_t counter) noexcept:
    if policy.rank == RANK_FREQUENCY:
        return encode_time(policy, idle_ms, FREQUENCY_MS, FREQUENCY_MASK) << 9 | counter << 1 | 1
    return encode_time(policy, idle_ms, RECENCY_MS, RECENCY_MASK) << 2 | (2 if counter > COUNTER_INITIAL else 0)


cdef inline int64_t accessed_ms_of(Policy policy, int64_t stamp) noexcept:
    if stamp < 0:
        return min(policy.started_ms, policy.now_ms)
    if stamp & 1:
        return decode_time(policy, stamp >> 9, FREQUENCY_MS, FREQUENCY_MASK)
    return decode_time(policy, stamp >> 2, RECENCY_MS, RECENCY_MASK)


cdef inline int64_t stored_counter_of(int64_t stamp) noexcept:
    if stamp < 0:
        return COUNTER_INITIAL
    return stamp >> 1 & COUNTER_MAX if stamp & 1 else COUNTER_INITIAL + (stamp >> 1 & 1)


cdef inline int64_t decay_since(Policy policy, int64_t accessed_ms) noexcept:
    cdef int64_t minutes = policy.now_ms // MINUTE_MS - accessed_ms // MINUTE_MS
    return minutes // policy.decay_minutes if minutes > 0 and policy.decay_minutes else 0


cdef inline int64_t counter_of(Policy policy, int64_t stamp) noexcept:
    return max(0, stored_counter_of(stamp) - decay_since(policy, accessed_ms_of(policy, stamp)))


cdef inline int64_t draw_bits(Policy policy) noexcept:
    policy.random = policy.random * 6364136223846793005ULL + 1442695040888963407ULL
    return policy.random >> 40


cdef inline int64_t increment(Policy policy, int64_t counter, int64_t draw) noexcept:
    cdef int64_t odds = max(counter - COUNTER_INITIAL, 0) * policy.log_factor + 1
    return counter + (counter < COUNTER_MAX and draw * odds < 1 << 24)


cdef inline uint32_t touched_stamp(Policy policy, int64_t stamp) noexcept:
    if policy.rank != RANK_FREQUENCY:
        return make_stamp(policy, 0, COUNTER_MAX)
    return make_stamp(policy, 0, increment(policy, counter_of(policy, stamp), draw_bits(policy)))


cdef inline int64_t score_frequency(Policy policy, int64_t counter, int64_t accessed_ms) noexcept:
    if policy.decay_minutes:
        counter = counter * min(policy.decay_minutes, DECAY_MINUTES_MAX) + accessed_ms // MINUTE_MS
    return counter << 27 | accessed_ms // FREQUENCY_MS & (1 << 27) - 1
