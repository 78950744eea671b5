/* Delays the reads that miss RocksDB's cache. The library is preloaded, and replaces pread, which Rust does not use: it calls pread64.
 * Each byte in the file READ_DELAY_FILE adds a millisecond. If READ_DELAY_SUFFIX is set, only files whose names end with it are slow. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* A waiting read notices within this time that the delay has been shortened. */
#define STEP_MS 20L

static long delay_ms(void)
{
    const char *path = getenv("READ_DELAY_FILE");
    struct stat status;
    return path != NULL && stat(path, &status) == 0 ? status.st_size : 0;
}

static int is_slow(int file)
{
    const char *suffix = getenv("READ_DELAY_SUFFIX");
    char link[64];
    char path[PATH_MAX];
    if (suffix == NULL) {
        return 1;
    }
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    long start = readlink(link, path, sizeof path) - (long)strlen(suffix);
    return start >= 0 && memcmp(path + start, suffix, strlen(suffix)) == 0;
}

ssize_t pread(int file, void *buffer, size_t bytes, off_t offset)
{
    long left_ms = is_slow(file) ? delay_ms() : 0;
    for (long waited_ms = STEP_MS; left_ms > STEP_MS; waited_ms += STEP_MS) {
        usleep(STEP_MS * 1000);
        left_ms = delay_ms() - waited_ms;
    }
    if (left_ms > 0) {
        usleep(left_ms * 1000);
    }
    return syscall(SYS_pread64, file, buffer, bytes, offset);
}
