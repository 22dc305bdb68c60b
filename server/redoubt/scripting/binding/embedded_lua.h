/* Compiles Lua 5.1.5 into the module that includes this file, and defines the macros that the patches insert.

   redoubt_build/lua_source.py provides Lua's files, and redoubt_build/lua_patches.py lists the patches. The
   io, os, debug and package libraries are not compiled. lua_api.pxi declares the functions for Cython. */

#include <math.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REDOUBT_HIDDEN __attribute__((visibility("hidden")))
/* The matcher needs up to 200 bytes of the C stack for each level. sandbox.lua has the same limit. */
#define REDOUBT_PATTERN_DEPTH_MAX 5000
#define REDOUBT_BRACKET_LEVEL_MAX 65535
/* The least garbage between two collections. Each collection traverses the libraries and all scripts. */
#define COLLECTION_GAP_BYTES_MIN (256 * 1024)
/* Lua's own total cannot bound real memory, because a freed block may not serve a block of another size. */
#define UNASKED_BYTES_MAX (2 * 1024 * 1024)
/* Shorter strings keep Lua's hash function, so that a table has the same iteration order as in Redis. */
#define WORD_HASH_BYTES_MIN 128

/* The limits of one state. The allocator's user data points to this structure. */
struct lua_State;
typedef struct {
    size_t memory_max; /* 0 means unlimited. */
    int is_limit_reached;
    void (*tick)(struct lua_State *);
    size_t unasked_bytes; /* Allocated since the last call of `ask`. */
    int (*ask)(struct lua_State *, size_t); /* Asks the budget, which may raise `memory_max`. Never enters Lua. */
} Limits;

#define limits_of(L) ((Limits *)G(L)->ud)

/* A step is a jump, a call of a Lua function, an iteration in a library function, or 256 allocated bytes.
   `tick` runs when no step is left. `tick` resets the count, and either raises or leaves the stack alone. */
static long steps_left;

#define REDOUBT_STEP(L) (__builtin_expect(--steps_left < 0, 0) ? limits_of(L)->tick(L) : (void)0)
#define REDOUBT_JUMP(L, pc) \
    (__builtin_expect(--steps_left < 0, 0) ? (L->savedpc = (pc), limits_of(L)->tick(L)) : (void)0)

/* Outside a protected call an error would end the process. Lua allocates only error messages there. */
#define is_beyond(L, bytes) (limits_of(L)->memory_max && G(L)->totalbytes + (bytes) > limits_of(L)->memory_max)
#define REDOUBT_GROW(L, bytes) do { \
    int must_ask = (limits_of(L)->unasked_bytes += (bytes)) > UNASKED_BYTES_MAX || is_beyond(L, bytes); \
    if (must_ask && L->errorJmp && (!limits_of(L)->ask(L, bytes) || is_beyond(L, bytes))) { \
        limits_of(L)->is_limit_reached = 1; \
        luaD_throw(L, LUA_ERRMEM); \
    } \
    steps_left -= (bytes) >> 8; \
} while (0)

#define REDOUBT_WRITABLE(L, table) \
    ((table)->is_read_only ? luaG_runerror(L, "Attempt to modify a readonly table") : (void)0, (table))

/* Garbage counts toward the memory limit, so a collection starts early enough to end below the limit. */
#define REDOUBT_GC_THRESHOLD(g) collection_threshold((g)->estimate, ((Limits *)(g)->ud)->memory_max)
static size_t collection_threshold(size_t live, size_t memory_max) {
    size_t gap = live > COLLECTION_GAP_BYTES_MIN ? live : COLLECTION_GAP_BYTES_MIN;
    if (live < memory_max && gap > (memory_max - live) / 2) gap = (memory_max - live) / 2;
    return live + gap;
}

/* Write an integer and a NUL byte into at most 21 bytes. Return the length of the text. */
static int format_integer(char *text, long long number) {
    char digits[20];
    int count = 0, length = 0;
    unsigned long long rest = number < 0 ? -(unsigned long long)number : number;
    do digits[count++] = '0' + rest % 10; while (rest /= 10);
    if (number < 0) text[length++] = '-';
    while (count) text[length++] = digits[--count];
    text[length] = 0;
    return length;
}

/* The same as sprintf with "%.14g", but ten times faster for integers. */
#define REDOUBT_FORMAT_NUMBER format_number
static int format_number(char *text, double number) {
    if (fabs(number) < 1e14 && number == (long long)number && (number || !signbit(number)))
        return format_integer(text, (long long)number);
    return sprintf(text, "%.14g", number);
}

/* The same as strtod, but faster for integers of up to 15 digits. */
#define REDOUBT_PARSE_NUMBER parse_number
static double parse_number(const char *text, char **end) {
    const char *at = text;
    long long value = 0;
    while (*at >= '0' && *at <= '9' && at - text < 15) value = value * 10 + (*at++ - '0');
    if (at == text || (*at && *at != ',' && *at != '}' && *at != ']')) return strtod(text, end);
    *end = (char *)at;
    return value;
}

/* Lua hashes at most 32 bytes of a string, so that similar long strings collide. This hash reads all. */
#define REDOUBT_HASH_LONG(hash, text, length) \
    if ((length) >= WORD_HASH_BYTES_MIN) hash = hash_words(text, length); else
static unsigned int hash_words(const char *text, size_t length) {
    uint64_t lanes[4] = {length, 1, 2, 3}, words[4], hash = 0;
    for (size_t at = 0; at < length; at += sizeof(words)) {
        memcpy(words, text + (at + sizeof(words) <= length ? at : length - sizeof(words)), sizeof(words));
        for (int lane = 0; lane < 4; lane++) {
            lanes[lane] = (lanes[lane] ^ words[lane]) * 0x9E3779B97F4A7C15u;
            lanes[lane] ^= lanes[lane] >> 32;
        }
    }
    for (int lane = 0; lane < 4; lane++) hash = (hash ^ lanes[lane]) * 0x9E3779B97F4A7C15u;
    return hash >> 32;
}

#define REDOUBT_ADD_TEXT(B, text, length) while (length) { \
    size_t room = bufffree(B); \
    if (!room) { luaL_prepbuffer(B); continue; } \
    if (room > length) room = length; \
    memcpy(B->p, text, room); \
    B->p += room, text += room, length -= room; \
}

#define REDOUBT_CHECK_STACK check_coroutine_stack
static int check_coroutine_stack(struct lua_State *L, struct lua_State *coroutine, int slots);

#define luaall_c
#include "lapi.c"
#include "lcode.c"
#include "ldebug.c"
#include "ldo.c"
#include "ldump.c"
#include "lfunc.c"
#include "lgc.c"
#include "llex.c"
#include "lmem.c"
#include "lobject.c"
#include "lopcodes.c"
#include "lparser.c"
#include "lstate.c"
#include "lstring.c"
#include "ltable.c"
#include "ltm.c"
#include "lundump.c"
#include "lvm.c"
#include "lzio.c"

#include "lauxlib.c"
#include "lbaselib.c"
#include "lmathlib.c"
#include "lstrlib.c"
#include "ltablib.c"

static void grow_coroutine_stack(lua_State *coroutine, void *slots) {
    *(int *)slots = lua_checkstack(coroutine, *(int *)slots);
}

/* Like lua_checkstack on `coroutine`, but raises a memory error in the running thread `L`. */
static int check_coroutine_stack(lua_State *L, lua_State *coroutine, int slots) {
    if (luaD_rawrunprotected(coroutine, grow_coroutine_stack, &slots)) luaD_throw(L, LUA_ERRMEM);
    return slots;
}

/* The operations below have no equivalent in Lua's API. Only `intern` and `store_interned` can raise. */

/* Call `body` in the current stack frame. After an error, push the error and return its status. */
static int run_protected(lua_State *L, Pfunc body, void *data, int handler_index) {
    ptrdiff_t handler = handler_index ? savestack(L, index2adr(L, handler_index)) : 0;
    return luaD_pcall(L, body, data, savestack(L, L->top), handler);
}

static Limits *limits_of_state(lua_State *L) { return limits_of(L); }
static size_t used_bytes(lua_State *L) { return G(L)->totalbytes; }
static int is_read_only(lua_State *L, int index) { return hvalue(index2adr(L, index))->is_read_only; }
static void set_read_only(lua_State *L, int index) { hvalue(index2adr(L, index))->is_read_only = 1; }
static int has_hash_part(lua_State *L, int index) { return hvalue(index2adr(L, index))->node != dummynode; }
static unsigned int string_hash(lua_State *L, int index) { return tsvalue(index2adr(L, index))->hash; }

/* Return a string that is never collected. */
static TString *intern(lua_State *L, const char *text) {
    TString *string = luaS_new(L, text);
    luaS_fix(string);
    return string;
}

/* Push a field of a table, ignoring metamethods. Return the field's type. */
static int push_interned(lua_State *L, int index, TString *key) {
    luaA_pushobject(L, luaH_getstr(hvalue(index2adr(L, index)), key));
    return ttype(L->top - 1);
}

/* Pop a value into a field of a table, ignoring metamethods and write protection. */
static void store_interned(lua_State *L, int index, TString *key) {
    Table *table = hvalue(index2adr(L, index));
    setobj2t(L, luaH_setstr(L, table, key), L->top - 1);
    luaC_barriert(L, table, L->top - 1);
    L->top--;
}

/* Like luaL_unref, but without using the stack. The registry's free list must have a head. */
static void release_reference(lua_State *L, int reference) {
    TValue *head = (TValue *)luaH_getnum(hvalue(registry(L)), FREELIST_REF);
    *(TValue *)luaH_getnum(hvalue(registry(L)), reference) = *head;
    setnvalue(head, reference);
}

/* These macros of Lua's have names that the code from Cython may use. */
#undef cast
#undef next
#undef registry
#undef tonumber
#undef tostring
