# Part of `rdb_batches.pyx` and `key_batch.pyx`: the opcodes and type bytes of `constants.py` that they use.

cdef enum:
    OP_IDLE = 248
    OP_FREQUENCY = 249
    OP_EXPIRE_MS = 252
    TYPE_TEXT = 0
    TYPE_SET = 2
    TYPE_HASH = 4
    TYPE_SET_INTSET = 11
    TYPE_HASH_LISTPACK = 16
    TYPE_SORTED_SET_LISTPACK = 17
    TYPE_LIST_QUICKLIST_2 = 18
    TYPE_SET_LISTPACK = 20
    TYPE_HASH_TIMES = 24
    TYPE_HASH_LISTPACK_TIMES = 25
