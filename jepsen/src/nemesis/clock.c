/* Preloaded into a server: skews its wall clock by the offset in a shared file. The monotonic clock is unaffected.
 *
 * The file holds two 64-bit numbers: the offset in nanoseconds, and the number of skewed reads, which is the evidence
 * of the fault. Unlike libfaketime, this neither allocates nor looks up symbols, because servers with a custom
 * allocator read the clock while that allocator is initializing. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

struct shared {
    volatile int64_t offset;
    volatile uint64_t skewed_reads;
};

static struct shared *shared;

__attribute__((constructor)) static void init(void)
{
    const char *path = getenv("JEPSEN_CLOCK");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *memory = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (memory != MAP_FAILED)
        shared = memory;
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    int error = (int)syscall(SYS_clock_gettime, clock, now);
    if (error || !shared || (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE))
        return error;
    int64_t offset = shared->offset;
    if (offset) {
        int64_t sum = (int64_t)now->tv_sec * 1000000000 + now->tv_nsec + offset;
        now->tv_sec = sum / 1000000000;
        now->tv_nsec = sum % 1000000000;
        __atomic_fetch_add(&shared->skewed_reads, 1, __ATOMIC_RELAXED);
    }
    return 0;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    struct timespec exact;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &exact);
    now->tv_sec = exact.tv_sec;
    now->tv_usec = exact.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *out)
{
    struct timespec exact;
    clock_gettime(CLOCK_REALTIME, &exact);
    if (out)
        *out = exact.tv_sec;
    return exact.tv_sec;
}
