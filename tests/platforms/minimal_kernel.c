/* Models a sandbox that refuses the optional kernel features of the server. */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <stdarg.h>
#include <unistd.h>

static int refuse(int code) {
    errno = code;
    return -1;
}

int ioctl(int descriptor, unsigned long request, ...) {
    va_list arguments;
    if (request == SIOCOUTQNSD) return refuse(ENOTTY);
    if (request == SIOCOUTQ || request == SIOCINQ) return refuse(ENOPROTOOPT);
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    return syscall(SYS_ioctl, descriptor, request, argument);
}

int setsockopt(int descriptor, int level, int name, const void *value, socklen_t size) {
    if (level == IPPROTO_TCP) return refuse(ENOPROTOOPT);
    return syscall(SYS_setsockopt, descriptor, level, name, value, size);
}

int getsockopt(int descriptor, int level, int name, void *value, socklen_t *size) {
    if (level == IPPROTO_TCP) return refuse(ENOPROTOOPT);
    return syscall(SYS_getsockopt, descriptor, level, name, value, size);
}

int prctl(int option, ...) { return refuse(EINVAL); }
