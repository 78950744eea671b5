//! s3fs: ordinary file operations on a bucket that is mounted as a file system.

use std::fs::{self, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use ullage_integration::clients::{Client, find, skip};
use ullage_integration::single_server::SingleServer;
use ullage_integration::trees::large;

use crate::{WorkDir, store};

/// A mounted bucket, unmounted when dropped.
struct Mount {
    mount_point: PathBuf,
}

impl Mount {
    /// Mounts the bucket, and returns once the mount responds.
    fn new(s3fs: &Client, work: &WorkDir, store: &SingleServer) -> anyhow::Result<Self> {
        let mount_point = work.path("mount");
        fs::create_dir_all(&mount_point)?;
        let url = format!("url=http://{}", store.s3_address());
        let options = [
            "s3fs",
            "mount",
            "-o",
            &url,
            "-o",
            "passwd_file=passwd",
            "-o",
            "use_path_request_style",
            "-o",
            "multipart_size=5",
            // Larger files use a multipart copy when they are renamed.
            "-o",
            "singlepart_copy_limit=5",
            "-o",
            "parallel_count=3",
        ];
        work.run(s3fs, &options)?;
        let mount = Self { mount_point };
        // s3fs daemonizes before it has checked the bucket. If that check fails, the stat of the mount point
        // returns an error.
        let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev());
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
        while device(&mount.mount_point)? == device(work.directory.path())? {
            ensure!(
                std::time::Instant::now() < deadline,
                "s3fs did not mount the bucket"
            );
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        Ok(mount)
    }

    /// Unmounts the bucket, which waits for pending writes. Retries, because a child process that another
    /// test has just forked may hold a file open until it calls exec.
    fn unmount(self) -> anyhow::Result<()> {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
        loop {
            let status = Command::new("fusermount")
                .arg("-u")
                .arg(&self.mount_point)
                .status()?;
            if status.success() {
                return Ok(());
            }
            ensure!(std::time::Instant::now() < deadline, "unmount: {status}");
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // This fails if `unmount` has already been called.
        let _ = Command::new("fusermount")
            .arg("-uzq")
            .arg(&self.mount_point)
            .status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3fs_supports_ordinary_file_operations() -> anyhow::Result<()> {
    let name = "s3fs_supports_ordinary_file_operations";
    let store = store().await?;
    let Some(s3fs) = store.client(name, "s3fs") else {
        return Ok(());
    };
    if find("fusermount").is_none()
        || OpenOptions::new()
            .read(true)
            .write(true)
            .open("/dev/fuse")
            .is_err()
    {
        skip(name, "the test needs fusermount and permission to open /dev/fuse");
        return Ok(());
    }
    store.s3().create_bucket("s3fs").await?;
    let work = WorkDir::new()?;
    let credentials = store.credentials();
    let passwd = work.path("passwd");
    fs::write(
        &passwd,
        format!("{}:{}", credentials.access_key, credentials.secret_key),
    )?;
    fs::set_permissions(&passwd, fs::Permissions::from_mode(0o600))?;
    // Blocking file I/O is safe here, because the store that serves it runs in its own process.
    let mount = Mount::new(&s3fs, &work, &store)?;
    small_files(&mount.mount_point)?;
    large_files(&mount.mount_point, &work)?;
    mount.unmount()?;
    let mount = Mount::new(&s3fs, &work, &store)?;
    after_mounting_again(&mount.mount_point, &work)?;
    mount.unmount()?;
    assert_eq!(store.s3().list_keys("s3fs", "").await?, Vec::<String>::new());
    store.check_no_server_errors().await
}

fn small_files(root: &Path) -> anyhow::Result<()> {
    let directory = root.join("folder \u{fc} +%20/deep");
    fs::create_dir_all(&directory)?;
    let file = directory.join("file");
    fs::write(&file, "first line\n")?;
    let mut appended = OpenOptions::new().append(true).open(&file)?;
    appended.write_all(b"second line\n")?;
    drop(appended);
    assert_eq!(fs::read_to_string(&file)?, "first line\nsecond line\n");
    OpenOptions::new().write(true).open(&file)?.set_len(5)?;
    assert_eq!(fs::read_to_string(&file)?, "first");
    let renamed = directory.join("renamed");
    fs::rename(&file, &renamed)?;
    ensure!(!file.exists(), "the old name still exists after the rename");
    fs::set_permissions(&renamed, fs::Permissions::from_mode(0o640))?;
    assert_eq!(fs::metadata(&renamed)?.permissions().mode() & 0o777, 0o640);
    std::os::unix::fs::symlink("renamed", directory.join("link"))?;
    assert_eq!(fs::read_to_string(directory.join("link"))?, "first");
    assert_eq!(names(&directory)?, ["link", "renamed"]);
    // s3fs moves a directory by copying its contents.
    fs::rename(root.join("folder \u{fc} +%20"), root.join("moved"))?;
    assert_eq!(fs::read_to_string(root.join("moved/deep/renamed"))?, "first");
    assert_eq!(names(root)?, ["moved"]);
    let missing = fs::read(root.join("nothing"));
    assert_eq!(
        missing.map_err(|error| error.kind()),
        Err(std::io::ErrorKind::NotFound)
    );
    Ok(())
}

fn large_files(root: &Path, work: &WorkDir) -> anyhow::Result<()> {
    let file = root.join("large");
    fs::copy(work.path("tree/large"), &file)?;
    work.check_matches_large("mount/large")?;
    fs::rename(&file, root.join("renamed"))?;
    // A sparse file: a hole followed by a few bytes.
    let mut sparse = fs::File::create(root.join("sparse"))?;
    sparse.seek(SeekFrom::Start(6_000_000))?;
    sparse.write_all(b"end")?;
    sparse.sync_all()?;
    Ok(())
}

fn after_mounting_again(root: &Path, work: &WorkDir) -> anyhow::Result<()> {
    assert_eq!(names(root)?, ["moved", "renamed", "sparse"]);
    assert_eq!(fs::read_to_string(root.join("moved/deep/link"))?, "first");
    let renamed = fs::File::open(root.join("renamed"))?;
    let mut bytes = vec![0; 100];
    renamed.read_exact_at(&mut bytes, 5_999_999)?;
    assert_eq!(large().check(5_999_999, &bytes), Ok(()));
    drop(renamed);
    work.check_matches_large("mount/renamed")?;
    append_to_large_file(&root.join("renamed"))?;
    let mut sparse = Vec::new();
    fs::File::open(root.join("sparse"))?.read_to_end(&mut sparse)?;
    assert_eq!(sparse.len(), 6_000_003);
    ensure!(
        sparse[..6_000_000].iter().all(|byte| *byte == 0),
        "the hole does not read as zeros"
    );
    assert_eq!(&sparse[6_000_000..], b"end");
    for entry in names(root)? {
        let path = root.join(entry);
        if path.is_dir() {
            fs::remove_dir_all(path)?
        } else {
            fs::remove_file(path)?
        }
    }
    assert_eq!(names(root)?, Vec::<String>::new());
    Ok(())
}

/// Appends to a file. The existing data becomes parts of the new object without being uploaded again.
fn append_to_large_file(file: &Path) -> anyhow::Result<()> {
    let more = vec![b'm'; 5 << 20];
    let mut appended = OpenOptions::new().append(true).open(file)?;
    appended.write_all(&more)?;
    appended.sync_all()?;
    drop(appended);
    let bytes = fs::read(file)?;
    let (old, new) = bytes.split_at(usize::try_from(large().length)?);
    assert_eq!(large().check(0, old), Ok(()));
    ensure!(new == more, "the appended data differs");
    Ok(())
}

fn names(directory: &Path) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}
