//! A FUSE file system with three files: `disk`, whose requests take the time that the [`Head`] computes, `counts` and `bad-sectors`.
//!
//! The FUSE thread only queues requests, and a second thread replies to each when it is due, so concurrent requests wait in the
//! model's queue and not in the kernel's. All files bypass the page cache.

use super::head::{Head, Operation, Request, Served, Standby};
use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyWrite,
    WriteFlags,
};
use parking_lot::{Condvar, Mutex};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

const DISK: INodeNo = INodeNo(2);
const COUNTS: INodeNo = INodeNo(3);
const BAD_SECTORS: INodeNo = INodeNo(4);
const ATTRIBUTE_TTL: Duration = Duration::from_secs(86_400);
/// Enough for the loop device's 128 requests, each of which FUSE may split.
const QUEUE_DEPTH: u16 = 1024;

enum Reply {
    Read(ReplyData, usize),
    Write(ReplyWrite, u32),
    Flush(ReplyEmpty),
}

struct Drive {
    image: File,
    created: Instant,
    head: Mutex<Head<Reply>>,
    submitted: Condvar,
}

pub struct DiskFiles {
    drive: Arc<Drive>,
    disk_bytes: u64,
    /// Taken by a read at offset 0, so that the following reads continue the same text.
    counts_text: Mutex<String>,
}

impl DiskFiles {
    /// Starts the thread that serves requests from `image` until the process exits.
    pub fn start(image: File, standby: Option<Standby>, trace: Option<File>) -> io::Result<Self> {
        let disk_bytes = image.metadata()?.len();
        let drive = Arc::new(Drive {
            image,
            created: Instant::now(),
            head: Mutex::new(Head::new(standby)),
            submitted: Condvar::new(),
        });
        let serving = Arc::clone(&drive);
        std::thread::Builder::new().spawn(move || serving.serve(trace))?;
        Ok(Self {
            drive,
            disk_bytes,
            counts_text: Mutex::default(),
        })
    }

    fn attributes(&self, ino: INodeNo) -> FileAttr {
        FileAttr {
            ino,
            size: if ino == DISK { self.disk_bytes } else { 0 },
            blocks: 0,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: if ino == INodeNo::ROOT {
                FileType::Directory
            } else {
                FileType::RegularFile
            },
            perm: 0o700,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            flags: 0,
            blksize: 4096,
        }
    }
}

impl Drive {
    fn submit(&self, operation: Operation, offset: u64, bytes: u32, reply: Reply) {
        self.head.lock().submit(Request {
            operation,
            offset,
            bytes: bytes.into(),
            arrival: self.created.elapsed(),
            reply,
        });
        self.submitted.notify_one();
    }

    fn serve(&self, mut trace: Option<File>) {
        let mut buffer = Vec::new();
        loop {
            let served = self.wait_for_request();
            if let Some(file) = &mut trace
                && let Err(error) = file.write_all(trace_line(&served).as_bytes())
            {
                eprintln!("cannot write the trace, so it ends here: {error}");
                trace = None;
            }
            let end = served.end;
            let wait = || std::thread::sleep(end.saturating_sub(self.created.elapsed()));
            match served.request.reply {
                Reply::Read(reply, bytes) => {
                    if buffer.len() < bytes {
                        buffer = vec![0; bytes];
                    }
                    let read = self
                        .image
                        .read_exact_at(&mut buffer[..bytes], served.request.offset);
                    wait();
                    match read {
                        Ok(()) if !served.has_failed => reply.data(&buffer[..bytes]),
                        _ => reply.error(Errno::EIO),
                    }
                }
                Reply::Write(reply, bytes) => {
                    wait();
                    reply.written(bytes);
                }
                Reply::Flush(reply) => {
                    wait();
                    reply.ok();
                }
            }
        }
    }

    fn wait_for_request(&self) -> Served<Reply> {
        let mut head = self.head.lock();
        loop {
            match head.serve_next() {
                Some(served) => return served,
                None => self.submitted.wait(&mut head),
            }
        }
    }
}

/// Parses `OFFSET DELAY_MS`.
fn parse_bad_sector(line: &[u8]) -> Option<(u64, Duration)> {
    let (offset, delay_ms) = str::from_utf8(line).ok()?.trim().split_once(' ')?;
    Some((
        offset.parse().ok()?,
        Duration::from_millis(delay_ms.parse().ok()?),
    ))
}

fn trace_line(
    Served {
        request,
        has_seek,
        has_failed,
        end,
    }: &Served<Reply>,
) -> String {
    format!(
        "disk={} arrival={:.4} end={:.4} {:?} offset={} bytes={}{}{}\n",
        std::process::id(),
        request.arrival.as_secs_f64(),
        end.as_secs_f64(),
        request.operation,
        request.offset,
        request.bytes,
        if *has_seek { " seek" } else { "" },
        if *has_failed { " failed" } else { "" }
    )
}

impl Filesystem for DiskFiles {
    fn init(&mut self, _: &fuser::Request, config: &mut KernelConfig) -> io::Result<()> {
        let can_queue = config.add_capabilities(InitFlags::FUSE_ASYNC_DIO).is_ok()
            && config.set_max_background(QUEUE_DEPTH).is_ok();
        can_queue
            .then_some(())
            .ok_or_else(|| io::Error::other("this kernel's FUSE has no asynchronous direct I/O"))
    }

    fn lookup(&self, _: &fuser::Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let ino = match name.to_str() {
            Some("disk") => DISK,
            Some("counts") => COUNTS,
            Some("bad-sectors") => BAD_SECTORS,
            _ => return reply.error(Errno::ENOENT),
        };
        reply.entry(&ATTRIBUTE_TTL, &self.attributes(ino), Generation(0));
    }

    fn getattr(&self, _: &fuser::Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&ATTRIBUTE_TTL, &self.attributes(ino));
    }

    fn open(&self, _: &fuser::Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(
            FileHandle(0),
            FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES,
        );
    }

    fn read(
        &self,
        _: &fuser::Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        if ino == DISK {
            return self
                .drive
                .submit(Operation::Read, offset, bytes, Reply::Read(reply, bytes as usize));
        }
        if ino == BAD_SECTORS {
            return reply.data(&[]);
        }
        let mut text = self.counts_text.lock();
        if offset == 0 {
            let counts = self.drive.head.lock().counts;
            *text = format!("{}\n", serde_json::json!(counts));
        }
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(text.len());
        reply.data(&text.as_bytes()[start..text.len().min(start + bytes as usize)]);
    }

    fn write(
        &self,
        _: &fuser::Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // Storing the data at once saves a copy. A block device promises no order between unfinished requests.
        match u32::try_from(data.len()) {
            Ok(bytes) if ino == BAD_SECTORS => match parse_bad_sector(data) {
                Some((offset, delay)) => {
                    self.drive.head.lock().bad_sectors.insert(offset, delay);
                    reply.written(bytes);
                }
                None => reply.error(Errno::EINVAL),
            },
            Ok(bytes) if ino == DISK && self.drive.image.write_all_at(data, offset).is_ok() => {
                self.drive
                    .submit(Operation::Write, offset, bytes, Reply::Write(reply, bytes));
            }
            _ => reply.error(Errno::EIO),
        }
    }

    fn fsync(&self, _: &fuser::Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.drive.submit(Operation::Flush, 0, 0, Reply::Flush(reply));
    }
}
