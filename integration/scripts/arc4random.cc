// Added to the static libstdc++ by rocksdb-library.sh.
//
// libstdc++'s std::random_device refers to arc4random, which glibc has only since 2.36. With this definition, a binary that is built on
// Debian 12 also starts on RHEL 9 and Ubuntu 22.04.

#include <cstdint>
#include <cstdio>
#include <unistd.h>

extern "C" __attribute__((visibility("hidden"))) uint32_t arc4random() {
    uint32_t number;
    if (getentropy(&number, sizeof number) != 0) {
        perror("cannot get random bytes from the kernel");
        __builtin_abort();
    }
    return number;
}
