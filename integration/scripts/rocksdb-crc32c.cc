// Replaces RocksDB's util/crc32c.cc in the build of rocksdb-library.sh.
//
// RocksDB checksums its write-ahead log and blob files with CRC32C. It uses the processor's instruction for that only if the whole
// library is compiled for SSE 4.2, which old processors and the default processor of some hypervisors lack. This file chooses at run time.

#include "util/crc32c.h"

#if defined(__x86_64__) && !defined(__SSE4_2__)

#include <nmmintrin.h>

#define Extend ExtendPortable
#include "util/crc32c.cc"
#undef Extend

namespace rocksdb::crc32c {

__attribute__((target("sse4.2"))) static uint32_t ExtendSse42(uint32_t crc, const char* data, size_t size) {
    uint64_t state = ~crc;
    for (; size >= 8; data += 8, size -= 8) {
        state = _mm_crc32_u64(state, DecodeFixed64(data));
    }
    for (; size > 0; data++, size--) {
        state = _mm_crc32_u8(state, *data);
    }
    return ~static_cast<uint32_t>(state);
}

uint32_t Extend(uint32_t crc, const char* data, size_t size) {
    return __builtin_cpu_supports("sse4.2") ? ExtendSse42(crc, data, size) : ExtendPortable(crc, data, size);
}

}  // namespace rocksdb::crc32c

#else
#include "util/crc32c.cc"
#endif
