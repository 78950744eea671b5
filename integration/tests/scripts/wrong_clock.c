/* A preloaded library that shifts one process's wall clock by WRONG_CLOCK_SECONDS. Monotonic clocks are not affected.
 * The clock is correct while the file that CLOCK_CORRECTED_FILE names exists.
 * libfaketime cannot be used, because it looks up symbols while the allocator starts, which deadlocks. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static long offset(void)
{
    const char *text = getenv("WRONG_CLOCK_SECONDS");
    const char *file = getenv("CLOCK_CORRECTED_FILE");
    int saved = errno;
    int is_corrected = file != NULL && access(file, F_OK) == 0;
    errno = saved;
    return text == NULL || is_corrected ? 0 : atol(text);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    long result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += offset();
    }
    return (int)result;
}

int gettimeofday(struct timeval *now, void *zone)
{
    struct timespec time;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &time);
    now->tv_sec = time.tv_sec;
    now->tv_usec = time.tv_nsec / 1000;
    return 0;
}

/* The caller computes its deadline from the shifted clock. If that clock is behind, an uncorrected deadline would always be
 * in the past, and the caller would spin. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *until)
{
    struct timespec corrected = *until;
    corrected.tv_sec -= offset();
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &corrected);
}

time_t time(time_t *now)
{
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    if (now != NULL) {
        *now = time.tv_sec;
    }
    return time.tv_sec;
}
