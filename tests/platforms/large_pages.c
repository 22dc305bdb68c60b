/* Models a kernel with 64 KiB pages: the reported page size, and the unit of /proc/self/statm.
 * The real pages stay small, so the model understates the cost of a partly used page. */
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PAGE_BYTES = 65536 };
long __sysconf(int name);

static long large(long pages) { return pages * __sysconf(_SC_PAGESIZE) / PAGE_BYTES; }

int getpagesize(void) { return PAGE_BYTES; }

long sysconf(int name) {
    if (name == _SC_PAGESIZE) return PAGE_BYTES;
    return name == _SC_PHYS_PAGES ? large(__sysconf(name)) : __sysconf(name);
}

ssize_t pread64(int descriptor, void *buffer, size_t size, off64_t offset) {
    char link[40], path[40] = "";
    long total, resident, shared, count = syscall(SYS_pread64, descriptor, buffer, size, offset);
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (count <= 0 || readlink(link, path, sizeof path - 1) < 0 || !strstr(path, "/statm")) return count;
    sscanf(buffer, "%ld %ld %ld", &total, &resident, &shared);
    return snprintf(buffer, size, "%ld %ld %ld\n", large(total), large(resident), large(shared));
}
