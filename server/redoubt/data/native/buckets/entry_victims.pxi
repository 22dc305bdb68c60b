# Part of `entries.pyx`: the pool of eviction candidates.

cdef enum:
    VICTIMS_MAX = 256
    # Buckets are read in groups, so that their cache misses overlap.
    GROUP_SIZE = 16


cdef struct Victim:
    int64_t score
    PyObject *key
    int database


@cython.final
@cython.no_gc
cdef class VictimPool:
    cdef Policy policy
    cdef readonly int database
    cdef public int64_t reuse_bonus_ms
    cdef int64_t taken_score
    cdef int count
    cdef int count_max
    # The best victim is at `first`. The candidates move back to the start when they reach the end.
    cdef int first
    cdef Victim victims[2 * VICTIMS_MAX]

    def __cinit__(self, Policy policy not None, int count_max):
        if not 0 < count_max <= VICTIMS_MAX:
            raise ValueError(count_max)
        self.policy = policy
        self.count_max = count_max

    def __dealloc__(self):
        cdef int at
        for at in range(self.first, self.first + self.count):
            Py_DECREF(<object>self.victims[at].key)

    def __len__(self):
        return self.count

    def key_bytes(self):
        cdef Py_ssize_t at, total = 0
        for at in range(self.first, self.first + self.count):
            total += PyBytes_GET_SIZE(<object>self.victims[at].key)
        return total

    def examine(self, list buckets not None, int database, size_t position, size_t stride, size_t count):
        cdef PyObject *group[GROUP_SIZE]
        cdef size_t at, size, examined = 0, length = len(buckets)
        cdef Entries values
        if not length:
            return 0
        position %= length
        stride %= length
        while count:
            size = min(count, <size_t>GROUP_SIZE)
            count -= size
            for at in range(size):
                group[at] = PyList_GET_ITEM(buckets, position)
                __builtin_prefetch(group[at])
                position = position + stride - (length if position + stride >= length else 0)
            for at in range(size):
                prefetch_range(first_attribute(group[at]), 48)
            for at in range(size):
                values = <Entries?>(<object>group[at]).values
                group[at] = <PyObject *>values
                __builtin_prefetch(values.buffer + values.capacity)
            for at in range(size):
                examined += self.examine_bucket(<Entries>group[at], database)
        return examined

    def take(self):
        if not self.count:
            return None
        cdef Victim *best = self.victims + self.first
        key = <object>best.key
        Py_DECREF(key)
        self.database = best.database
        self.taken_score = best.score
        self.first += 1
        self.count -= 1
        return key

    def confirm(self, Entries values not None, bytes key not None):
        cdef Py_ssize_t position = values.find(key)
        if position < 0:
            return -1
        cdef uint8_t *entry = values.entry_at(position)
        if self.policy.is_volatile and not entry[0] & HAS_EXPIRY:
            return -1
        if self.policy.rank != RANK_RANDOM and self.score(entry) > self.taken_score >> 8:
            return -1
        return self.policy.now_ms - accessed_ms_of(self.policy, _stamp(entry))

    cdef int examine_bucket(self, Entries values, int database) except -1:
        cdef bint is_volatile = self.policy.is_volatile
        cdef int candidates = values.number_counts[0] if is_volatile else values.count
        cdef int left = candidates
        cdef uint32_t position
        cdef uint8_t *entry
        cdef int64_t score
        if candidates > 1:
            for position in range(values.count):
                __builtin_prefetch(values.entry_at(position))
        # If few keys have a TTL, those keys are the newest, which are at the end.
        position = values.count
        while left:
            position -= 1
            entry = values.entry_at(position)
            if is_volatile and not entry[0] & HAS_EXPIRY:
                continue
            left -= 1
            score = self.score(entry) << 8 | values.buffer[position]
            if self.count < self.count_max or score < self.victims[self.first + self.count - 1].score:
                self.insert(score, decode_key(entry), database)
        return candidates

    cdef inline int64_t score(self, const uint8_t *entry) noexcept:
        cdef int64_t bonus_ms, stamp = _stamp(entry)
        if self.policy.rank == RANK_RECENCY:
            bonus_ms = self.reuse_bonus_ms * (stored_counter_of(stamp) > COUNTER_INITIAL)
            return accessed_ms_of(self.policy, stamp) + bonus_ms if stamp >= 0 else 0
        if self.policy.rank == RANK_FREQUENCY:
            return score_frequency(self.policy, stored_counter_of(stamp), accessed_ms_of(self.policy, stamp))
        return min(_due_ms(entry), 1LL << 54) if self.policy.rank == RANK_TTL else draw_bits(self.policy)

    cdef int insert(self, int64_t score, bytes key, int database) except -1:
        cdef Victim *victims = self.victims + self.first
        cdef int half, at = 0, left = self.count
        while left > 1:
            half = left >> 1
            at += half * (victims[at + half - 1].score < score)
            left -= half
        while at < self.count and victims[at].score <= score:
            if victims[at].score == score and victims[at].database == database:
                if <bytes>victims[at].key == key:
                    return 0
            at += 1
        if self.count == self.count_max:
            self.count -= 1
            Py_DECREF(<object>victims[self.count].key)
        if self.first and 2 * at < self.count:
            memmove(victims - 1, victims, at * sizeof(Victim))
            self.first -= 1
        else:
            if self.first + self.count == 2 * VICTIMS_MAX:
                victims = <Victim *>memmove(self.victims, victims, self.count * sizeof(Victim))
                self.first = 0
            memmove(victims + at + 1, victims + at, (self.count - at) * sizeof(Victim))
        Py_INCREF(key)
        self.victims[self.first + at] = Victim(score, <PyObject *>key, database)
        self.count += 1
        return 0
