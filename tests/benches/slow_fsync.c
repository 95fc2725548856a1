/* Preloaded by tests/benches/rivals: adds 10 ms to each fsync, about what a spinning disk takes. */
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    usleep(10000);
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
