// Preloaded into a node, it limits the rate of the disk, and measures the steps of the data thread.
// It shares its numbers with the test through the file $GAUGES, so it works with every release.

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

static struct {
    _Atomic int64_t disk_rate, disk_bytes, longest_step_ns, start_ns;
} *gauges;

static _Atomic int64_t unsynced;

__attribute__((constructor)) static void map_gauges(void) {
    int file = open(getenv("GAUGES"), O_RDWR);
    gauges = mmap(NULL, sizeof *gauges, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (gauges == MAP_FAILED)
        abort();
    close(file);
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t at) {
    unsynced += size;
    gauges->disk_bytes += size;
    return syscall(SYS_pwrite64, file, data, size, at);
}

// The real disk is not synced, because all nodes share it. A rate of 0 means no limit.
int fdatasync(int file) {
    int64_t bytes = atomic_exchange(&unsynced, 0), rate = gauges->disk_rate;
    if (rate) {
        struct timespec left = {bytes / rate, bytes % rate * SECOND / rate};
        while (nanosleep(&left, &left)) {}
    }
    return 0;
}

int fsync(int file) { return fdatasync(file); }

// A step is the processor time between two polls of the sockets. Before the first one, the thread
// reads the data file, while the node is no member yet.
int epoll_wait(int poller, struct epoll_event *events, int most, int timeout) {
    static __thread char thread[16];
    static __thread int64_t polled_at;
    if (!thread[0])
        prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "data") == 0) {
        struct timespec used;
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
        int64_t now = used.tv_sec * SECOND + used.tv_nsec;
        if (!polled_at)
            gauges->start_ns = now;
        else if (now - polled_at > gauges->longest_step_ns)
            gauges->longest_step_ns = now - polled_at;
        polled_at = now;
    }
    return epoll_pwait(poller, events, most, timeout, NULL);
}
