// Preloaded into a node, it gives its syncs the fault that the symbolic link in $FAULT names.

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int has_fault(const char *name) {
    char fault[16] = "";
    return readlink(getenv("FAULT"), fault, sizeof fault - 1) > 0 && strcmp(fault, name) == 0;
}

static int faulty(long call, int file) {
    if (has_fault("slow"))
        usleep(700000);
    if (has_fault("fail")) {
        errno = EIO;
        return -1;
    }
    return syscall(call, file);
}

int fsync(int file) { return faulty(SYS_fsync, file); }

int fdatasync(int file) { return faulty(SYS_fdatasync, file); }
