/* Faults that a test switches on while the process runs. The library is preloaded, and each fault is controlled by a file that an
 * environment variable names. It makes system calls directly, because dlsym can deadlock while the allocator starts. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define WEEK_S (7L * 24 * 3600)
#define HOUR_S 3600L

/* Returns the length of the file that the variable names, or 0. */
static long length_of(const char *variable)
{
    const char *path = getenv(variable);
    struct stat status;
    int saved = errno;
    long length = path != NULL && stat(path, &status) == 0 ? status.st_size : 0;
    errno = saved;
    return length;
}

/* The wall clock starts CLOCK_WEEKS_BEHIND weeks in the past. Each byte in CLOCK_FILE advances it by a week, and advances the
 * monotonic clock by an hour so that hourly timers fire. */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    const char *behind = getenv("CLOCK_WEEKS_BEHIND");
    long result = syscall(SYS_clock_gettime, clock, now);
    if (result != 0 || behind == NULL) {
        return (int)result;
    }
    if (clock == CLOCK_REALTIME) {
        now->tv_sec += (length_of("CLOCK_FILE") - atol(behind)) * WEEK_S;
    } else if (clock == CLOCK_MONOTONIC) {
        now->tv_sec += length_of("CLOCK_FILE") * HOUR_S;
    }
    return 0;
}

/* A direct read of any file fails if it covers the offset that is the length of BAD_SECTOR_FILE. */
ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset)
{
    long bad = length_of("BAD_SECTOR_FILE");
    if (bad > 0 && offset <= bad && bad < offset + (long)bytes && (fcntl(file, F_GETFL) & O_DIRECT)) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, file, buffer, bytes, offset);
}

/* The disk stalls while STALL_FILE is not empty. Each byte in SLOW_SYNC_FILE adds a millisecond to a sync. */
int fdatasync(int file)
{
    long delay_ms = length_of("SLOW_SYNC_FILE");
    if (delay_ms > 0) {
        usleep(delay_ms * 1000);
    }
    while (length_of("STALL_FILE") > 0) {
        usleep(20000);
    }
    /* Each byte in SYNC_DELAY_FILE adds a millisecond. */
    usleep((useconds_t)length_of("SYNC_DELAY_FILE") * 1000);
    return (int)syscall(SYS_fdatasync, file);
}
