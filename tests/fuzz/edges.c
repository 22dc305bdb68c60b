/* Reports the basic blocks of a Cython module to the fuzzer. `tests.native` links this file into each library
   of the sanitizer build.

   gcc has only -fsanitize-coverage=trace-pc, which libFuzzer does not support. The callback therefore hashes
   its caller's address into an array of counters, and `engine.py` registers that array with libFuzzer. */

#include <stdint.h>

/* The fuzzer sets both variables. The mask is the number of counters minus one. */
uint8_t *redoubt_counters;
uint64_t redoubt_counter_mask;

__attribute__((visibility("hidden"), no_sanitize_coverage, no_sanitize("address", "undefined")))
void __sanitizer_cov_trace_pc(void) {
    uint64_t hash = (uintptr_t)__builtin_return_address(0) * 0x9E3779B97F4A7C15u;
    if (redoubt_counters) redoubt_counters[hash >> 40 & redoubt_counter_mask]++;
}
