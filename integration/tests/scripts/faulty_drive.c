/* A drive with bad sectors that can spin down: `faulty_drive IMAGE FILE` mounts IMAGE over FILE through FUSE, for a loop device.
 * A preloaded library would not do, because it sees neither raw system calls nor the kernel's read-ahead and retries.
 *
 * It serves one request at a time, so a slow error delays all others, as on a real drive. It exits at the end of its standard input,
 * and responds to each line of it with the number of reads that have failed:
 *
 *   bad OFFSET MS   reads of the block at OFFSET fail after MS milliseconds, until the block is written
 *   sleep MS        the next request waits for MS milliseconds
 *   count           changes nothing */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#define TRANSFER_BYTES (128 * 1024)
#define BAD_MAX 256

static struct {
    long long offset;
    int delay_ms;
} bad[BAD_MAX];
static int bad_count, failed_reads, spin_up_ms, fuse, image;

static void reply(const struct fuse_in_header *request, int error, void *body, size_t bytes)
{
    struct fuse_out_header header = {.len = sizeof header + bytes, .error = -error, .unique = request->unique};
    struct iovec parts[] = {{&header, sizeof header}, {body, bytes}};
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) {
        perror("faulty_drive: reply");
    }
}

/* Returns the index of a bad block in the range, or -1. */
static int find_bad(long long offset, long long bytes)
{
    for (int index = 0; index < bad_count; index++) {
        if (offset <= bad[index].offset && bad[index].offset < offset + bytes) {
            return index;
        }
    }
    return -1;
}

static void serve_read(const struct fuse_in_header *request, const struct fuse_read_in *read)
{
    static char data[TRANSFER_BYTES];
    int index = find_bad(read->offset, read->size);
    if (index >= 0) {
        poll(NULL, 0, bad[index].delay_ms);
        failed_reads++;
    }
    int works = index < 0 && read->size <= sizeof data && pread(image, data, read->size, read->offset) == read->size;
    reply(request, works ? 0 : EIO, data, works ? read->size : 0);
}

static void serve_write(const struct fuse_in_header *request, const struct fuse_write_in *write)
{
    for (int index; (index = find_bad(write->offset, write->size)) >= 0;) {
        bad[index] = bad[--bad_count];
    }
    struct fuse_write_out written = {.size = write->size};
    int works = pwrite(image, write + 1, write->size, write->offset) == write->size;
    reply(request, works ? 0 : EIO, &written, works ? sizeof written : 0);
}

static void serve(const struct fuse_in_header *request)
{
    const void *body = request + 1;
    /* Without asynchronous direct I/O, a failed read would be a short one, which the loop device repeats. */
    struct fuse_init_out init = {
        .major = FUSE_KERNEL_VERSION, .minor = 23, .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES, .max_write = TRANSFER_BYTES};
    struct fuse_attr_out attributes = {.attr_valid = 86400, .attr = {.ino = FUSE_ROOT_ID, .mode = S_IFREG | 0600, .nlink = 1}};
    struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};
    if (spin_up_ms > 0 && (request->opcode == FUSE_READ || request->opcode == FUSE_WRITE)) {
        poll(NULL, 0, spin_up_ms);
        spin_up_ms = 0;
    }
    switch (request->opcode) {
    case FUSE_INIT:
        reply(request, 0, &init, sizeof init);
        break;
    case FUSE_GETATTR:
        attributes.attr.size = lseek(image, 0, SEEK_END);
        reply(request, 0, &attributes, sizeof attributes);
        break;
    case FUSE_OPEN:
        reply(request, 0, &opened, sizeof opened);
        break;
    case FUSE_READ:
        serve_read(request, body);
        break;
    case FUSE_WRITE:
        serve_write(request, body);
        break;
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        break;
    default:
        /* The kernel treats this as success for a sync. */
        reply(request, ENOSYS, NULL, 0);
    }
}

/* Returns 0 at the end of the input. The caller sends a line only after the previous response, so none stays in the buffer. */
static int obey(void)
{
    char line[128];
    if (fgets(line, sizeof line, stdin) == NULL || bad_count == BAD_MAX) {
        return 0;
    }
    bad_count += sscanf(line, "bad %lld %d", &bad[bad_count].offset, &bad[bad_count].delay_ms) == 2;
    sscanf(line, "sleep %d", &spin_up_ms);
    return dprintf(STDOUT_FILENO, "%d\n", failed_reads) > 0;
}

int main(int count, char **arguments)
{
    static _Alignas(8) char request[TRANSFER_BYTES + 4096];
    char options[128];
    fuse = open("/dev/fuse", O_RDWR);
    image = count == 3 ? open(arguments[1], O_RDWR) : -1;
    snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0,max_read=%d", fuse, S_IFREG, TRANSFER_BYTES);
    if (fuse < 0 || image < 0 || mount("faulty-drive", arguments[2], "fuse", 0, options) != 0) {
        perror("faulty_drive: mount");
        return 1;
    }
    struct pollfd inputs[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = fuse, .events = POLLIN}};
    while (poll(inputs, 2, -1) > 0 && (!inputs[0].revents || obey())) {
        if (!inputs[1].revents) {
            continue;
        }
        if (read(fuse, request, sizeof request) > 0) {
            serve((const struct fuse_in_header *)request);
        } else if (errno != ENOENT) {
            break;
        }
    }
    return 0;
}
