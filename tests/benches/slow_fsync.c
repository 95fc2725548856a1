/* Preloaded by tests/benches/rivals: adds DELAY_MS to each fsync. A spinning disk takes 10 to 15 ms. */
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    usleep(DELAY_MS * 1000);
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
