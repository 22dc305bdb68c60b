# Part of `entries.pyx`. As an include file, it calls `Entries` directly and the C compiler can inline calls.

cdef class Numbers:
    """A view of the expiry times or the access stamps that are stored in the entries."""

    cdef Entries values
    cdef int which

    def __cinit__(self, Entries values=None, bint which=0):
        self.values = Entries() if values is None else values
        self.which = which

    cdef inline bint is_set(self, const uint8_t *entry) noexcept nogil:
        return entry[0] & (HAS_EXPIRY << self.which) != 0

    cdef inline uint8_t *address(self, uint8_t *entry) noexcept nogil:
        # Return the address at which the number is stored or would be inserted.
        return entry + ENTRY_HEADER_BYTES + (entry[0] & HAS_EXPIRY if self.which else 0)

    cdef inline int64_t number(self, uint8_t *entry) noexcept nogil:
        cdef int64_t number = 0
        memmove(&number, self.address(entry), 8 >> self.which)
        return number

    def __len__(self):
        return self.values.number_counts[self.which]

    def __contains__(self, bytes key not None):
        cdef Py_ssize_t position = self.values.find(key)
        return position >= 0 and self.is_set(self.values.entry_at(position))

    def __iter__(self):
        return iter([key for key, _ in self.items()])

    def items(self):
        cdef uint32_t position
        cdef uint8_t *entry
        found = []
        for position in range(self.values.count):
            entry = self.values.entry_at(position)
            if self.is_set(entry):
                found.append((decode_key(entry), self.number(entry)))
        return found

    def get(self, bytes key not None, int64_t default):
        cdef Py_ssize_t position = self.values.find(key)
        cdef uint8_t *entry
        if position < 0:
            return default
        entry = self.values.entry_at(position)
        return self.number(entry) if self.is_set(entry) else default

    def __getitem__(self, bytes key not None):
        if key not in self:
            raise KeyError(key)
        return self.get(key, 0)

    def __setitem__(self, bytes key not None, int64_t number):
        cdef Py_ssize_t position = self.values.find(key)
        cdef uint8_t *entry
        cdef uint32_t at
        if position < 0:
            raise KeyError(key)
        entry = self.values.entry_at(position)
        if not self.is_set(entry):
            at = self.address(entry) - entry
            self.values.resize_entry(position, at, 8 >> self.which)
            entry = self.values.entry_at(position)
            entry[0] |= HAS_EXPIRY << self.which
            self.values.number_counts[self.which] += 1
            self.values.removed -= min(self.values.removed, <uint32_t>(8 >> self.which))
        memmove(self.address(entry), &number, 8 >> self.which)

    def pop(self, bytes key not None, int64_t default):
        cdef Py_ssize_t position = self.values.find(key)
        cdef uint8_t *entry
        cdef int64_t number
        cdef uint32_t at
        if position < 0 or not self.is_set(self.values.entry_at(position)):
            return default
        entry = self.values.entry_at(position)
        number = self.number(entry)
        at = self.address(entry) - entry
        self.values.resize_entry(position, at, -(8 >> self.which))
        self.values.entry_at(position)[0] &= ~(HAS_EXPIRY << self.which)
        self.values.number_counts[self.which] -= 1
        self.values.removed += 8 >> self.which
        return number

    def __delitem__(self, bytes key not None):
        if key not in self:
            raise KeyError(key)
        self.pop(key, 0)

    def clear(self):
        for key in self:
            self.pop(key, 0)
