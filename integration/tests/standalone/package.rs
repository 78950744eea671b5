//! Tests that the output of `make package` works without the source tree. Unpacked elsewhere, its binary and
//! configuration files run the three services, which store and return an object. Both packages must contain
//! the same files.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::{find, repository, skip};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, binary, isolated_command, output_within, ready_deadline};
use ullage_integration::http1::Body;
use ullage_integration::process::visit_files;
use ullage_integration::s3::S3;
use ullage_integration::seed;

/// Packaging compresses the binary twice, with a fraction of a core while other tests run.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs a command and returns its standard output.
fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = output_within(command, COMMAND_TIMEOUT)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Builds both packages. The tarball comes first.
fn packages(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut package = Command::new(repository().join("packaging/package.sh"));
    // The default compression level costs several seconds of CPU time.
    package.envs(seed::ci_or_all(Some(("GZIP", "-1")), None));
    let stdout = run(package.arg(binary()?).arg(directory))?;
    Ok(stdout.lines().map(PathBuf::from).collect())
}

/// Returns the files under `root`, keyed by file name, because the paths differ between the packages.
fn files(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    visit_files(root, &mut |path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.replace("copyright", "LICENSE");
        let bytes = std::fs::read(path).unwrap_or_default();
        // The units in the .deb refer to the binary by a different path.
        let bytes = match String::from_utf8(bytes) {
            Ok(text) => text.replace("/usr/local/bin/", "/usr/bin/").into_bytes(),
            Err(program) => program.into_bytes(),
        };
        files.insert(name, bytes);
    });
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn unpacked_package_runs_working_store() -> anyhow::Result<()> {
    let name = "unpacked_package_runs_working_store";
    if find("dpkg-deb").is_none() || find("dpkg-shlibdeps").is_none() {
        skip(
            name,
            "dpkg-deb or dpkg-shlibdeps is not installed (Debian's package dpkg-dev)",
        );
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let (deb, tar) = (directory.path().join("deb"), directory.path().join("tar"));
    let built = packages(directory.path())?;
    let [tarball, package] = built.as_slice() else {
        anyhow::bail!("expected two packages, got {built:?}");
    };
    run(Command::new("dpkg-deb").arg("--extract").args([package, &deb]))?;
    std::fs::create_dir(&tar)?;
    run(Command::new("tar")
        .arg("--extract")
        .arg("--directory")
        .args([&tar, Path::new("--file"), tarball]))?;
    let (deb_files, tar_files) = (files(&deb), files(&tar));
    assert!(
        deb_files == tar_files,
        "the packages differ: {:?} and {:?}",
        deb_files.keys(),
        tar_files.keys()
    );
    for completion in ["ullage.bash", "_ullage", "ullage.fish"] {
        assert!(
            String::from_utf8_lossy(&deb_files[completion]).contains("what-if"),
            "{completion}"
        );
    }
    let licenses = deb_files
        .get("LICENSES-OF-LIBRARIES")
        .context("the package has no LICENSES-OF-LIBRARIES")?;
    let licenses = String::from_utf8_lossy(licenses);
    for library in ["\nrocksdb, in ", "\njemalloc, in ", "\nopenraft 0.", "\ntokio 1."] {
        assert!(licenses.contains(library), "{library}");
    }
    let fields = run(Command::new("dpkg-deb").arg("--field").arg(package))?;
    assert!(fields.contains("libc6 (>= "), "{fields}");
    assert!(!fields.contains("libstdc++"), "{fields}");
    // A static libstdc++ must not raise the minimum version of glibc.
    let imports = run(Command::new("objdump").arg("--dynamic-syms").arg(binary()?))?;
    assert!(imports.contains("GLIBC_") && !imports.contains("arc4random"));

    let store = InstalledPackage::new(&deb, directory.path())?;
    let mut services = vec![store.start("metad", 9311)?, store.start("gateway", 9001)?];
    for service in &mut services {
        service.wait_ready(ready_deadline()).await?;
    }
    store.write_secret("join-token", &store.admin(&["invite", "vendor"])?)?;
    services.push(store.start("vendor-agent", 9321)?);
    if let Some(vendor) = services.last_mut() {
        vendor.wait_ready(ready_deadline()).await?;
    }
    store.admin(&["class", "set", "STANDARD", "--copies", "1", "--yes"])?;

    let credentials = Credentials {
        access_key: "root".to_owned(),
        secret_key: std::fs::read_to_string(store.etc.join("root-secret-key"))?
            .trim()
            .to_owned(),
    };
    let s3 = S3::new(store.address(9000).parse()?, credentials);
    s3.create_bucket("cellar").await?;
    let content = Content::new(1, "large", 9_000_000);
    s3.put("cellar", "large", Body::Content(content)).await?;
    s3.check("cellar", "large", content).await?;
    for service in services.iter_mut().rev() {
        service.stop().await?;
    }
    Ok(())
}

/// An unpacked package whose configuration has been changed to use this test's own paths and addresses.
struct InstalledPackage {
    program: PathBuf,
    etc: PathBuf,
    data: PathBuf,
    host: String,
}

impl InstalledPackage {
    fn new(root: &Path, data: &Path) -> anyhow::Result<Self> {
        let host = format!("127.21.{}.{}", rand::random::<u8>(), rand::random_range(1..=254));
        let etc = root.join("etc/ullage");
        std::fs::create_dir_all(root.join("srv/disk-1"))?;
        for service in ["metad", "gateway", "vendor-agent"] {
            let file = etc.join(format!("{service}.toml"));
            let text = std::fs::read_to_string(&file)?.replace("127.0.0.1", &host);
            let text = text.replace("\"/etc/", &format!("\"{}/etc/", root.display()));
            let text = text.replace("\"/srv/", &format!("\"{}/srv/", root.display()));
            std::fs::write(&file, text)?;
        }
        let installed = Self {
            program: root.join("usr/bin/ullage"),
            etc,
            data: data.to_owned(),
            host,
        };
        for name in ["cluster.secret", "kek", "root-secret-key"] {
            run(installed.ullage().arg("keygen").arg(installed.etc.join(name)))?;
        }
        Ok(installed)
    }

    fn ullage(&self) -> Command {
        isolated_command(&[], &self.program)
    }

    fn address(&self, port: u16) -> String {
        format!("{}:{port}", self.host)
    }

    fn write_secret(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let file = self.etc.join(name);
        std::fs::write(&file, text)?;
        Ok(std::fs::set_permissions(&file, Permissions::from_mode(0o600))?)
    }

    /// Starts a service with the environment and arguments of its systemd unit.
    fn start(&self, service: &str, health: u16) -> anyhow::Result<Daemon> {
        let unit = self.program.parent().and_then(Path::parent).context("no /usr")?;
        let unit = unit.join(format!("lib/systemd/system/ullage-{service}.service"));
        let unit = std::fs::read_to_string(&unit)?;
        let credentials = unit
            .lines()
            .filter_map(|line| line.strip_prefix("LoadCredential="));
        let credentials: BTreeMap<&str, &str> = credentials.filter_map(|line| line.split_once(':')).collect();
        let mut command = self.ullage();
        let etc = self.etc.to_string_lossy();
        for variable in unit.lines().filter_map(|line| line.strip_prefix("Environment=")) {
            let (name, value) = variable
                .split_once('=')
                .context("an Environment= line has no value")?;
            let value = match value.strip_prefix("/run/credentials/%n/") {
                Some(credential) => credentials[credential].replace("/etc/ullage", &etc),
                None => value.replace("/var/lib", &self.data.to_string_lossy()),
            };
            command.env(name, value);
        }
        let start = format!("ExecStart=/usr/bin/ullage {service} --config /etc/ullage/{service}.toml");
        ensure!(
            unit.lines().any(|line| line == start),
            "the unit of {service} has an unexpected ExecStart: {unit}"
        );
        command
            .args([service, "--config"])
            .arg(self.etc.join(format!("{service}.toml")));
        let log = self.data.join(format!("{service}.log"));
        let mut daemon = Daemon::new(service.to_owned(), log, self.address(health).parse()?);
        daemon.spawn(command)?;
        Ok(daemon)
    }

    fn admin(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = self.ullage();
        command
            .env("ULLAGE_ROOT_ACCESS_KEY", "root")
            .env("ULLAGE_ROOT_SECRET_KEY_FILE", self.etc.join("root-secret-key"))
            .env("ULLAGE_ADMIN_LISTEN", self.address(9001));
        run(command.arg("admin").args(arguments))
    }
}
