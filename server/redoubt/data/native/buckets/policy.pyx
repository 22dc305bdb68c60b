# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `policy.py`, which documents the interface. `policy.pxd` has the arithmetic."""

cimport cython


@cython.final
cdef class Policy:
    def __cinit__(self):
        self.log_factor = 10
        self.decay_minutes = 1
        self.samples = 1

    def stamp(self, int64_t idle_ms, uint32_t counter):
        return make_stamp(self, idle_ms, counter)

    def touched(self, int64_t stamp):
        return touched_stamp(self, stamp)

    def accessed_ms(self, int64_t stamp):
        return accessed_ms_of(self, stamp)

    def stored_counter(self, int64_t stamp):
        return stored_counter_of(stamp)

    def counter(self, int64_t stamp):
        return counter_of(self, stamp)

    def decay(self, int64_t accessed_ms):
        return decay_since(self, accessed_ms)

    def incremented(self, int64_t counter, int64_t draw):
        return increment(self, counter, draw)

    def frequency_score(self, int64_t counter, int64_t accessed_ms):
        return score_frequency(self, counter, accessed_ms)

    def draw(self):
        return draw_bits(self)
