// A disk that stalls. A node's syncs wait while the file DIRECTORY/$NODE.syncs-stall exists, and
// its writes while DIRECTORY/$NODE.writes-stall exists.

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void wait_while_stalled(const char *calls) {
    char flag[4096];
    snprintf(flag, sizeof flag, DIRECTORY "/%s.%s-stall", getenv("NODE"), calls);
    while (access(flag, F_OK) == 0) usleep(5000);
}

int fsync(int file) {
    wait_while_stalled("syncs");
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    wait_while_stalled("syncs");
    return syscall(SYS_fdatasync, file);
}

ssize_t write(int file, const void *bytes, size_t length) {
    struct stat status;
    // The node's own output goes to a file too, but not to its disk.
    if (file > STDERR_FILENO && fstat(file, &status) == 0 && S_ISREG(status.st_mode)) {
        wait_while_stalled("writes");
    }
    return syscall(SYS_write, file, bytes, length);
}
