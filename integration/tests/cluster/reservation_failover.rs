//! When a vendor cannot take writes any more, for whatever reason, its part of a reservation moves to another vendor. Where
//! it cannot move, the list and the error both say that the reservation is short.

use anyhow::ensure;
use ullage_integration::admin_json::{Admin, Reservation};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::{metrics, settle};

pub(super) const BUCKET: &str = "cellar";
pub(super) const HEADER: &str = "x-ullage-reservation";
/// The size of a chunk, and of each object.
pub(super) const MIB: u64 = 1 << 20;
const CHUNKS: u64 = 8;
/// The largest vendor, so it holds a part of every new reservation.
const FAILING: &str = "vendor-1";
/// The smallest vendor, so it holds none at first.
const SPARE: &str = "vendor-3";

/// Stores one chunk, and retries for as long as the response tells it to.
pub(super) async fn put(s3: &S3, key: &str, headers: &[(&str, &str)]) -> anyhow::Result<Response> {
    let request = Request::object("PUT", BUCKET, key).headers(headers);
    settle::until(settle::deadline(), async || {
        let response = s3
            .send(&request, Body::Content(Content::new(1, key, MIB)))
            .await?;
        ensure!(!matches!(response.status(), 500 | 503), "{}", response.text());
        Ok(response)
    })
    .await
}

pub(super) fn holds(reservation: &Reservation, vendor: &str) -> bool {
    reservation.vendors.iter().any(|part| part.name == vendor)
}

pub(super) async fn wait_until(
    admin: &Admin,
    name: &str,
    is_so: impl Fn(&Reservation) -> bool,
) -> anyhow::Result<Reservation> {
    settle::until(settle::deadline(), async || {
        let shown = admin.reservation(&["reserve", "show", name])?;
        ensure!(is_so(&shown), "{shown:?}");
        Ok(shown)
    })
    .await
}

/// A reservation at two vendors, of which the gateway holds a lease.
struct Reserved {
    s3: S3,
    admin: Admin,
    name: String,
    stored: u64,
}

impl Reserved {
    /// Also waits until the failing vendor has recovered from the previous fault.
    async fn begin(cluster: &Cluster) -> anyhow::Result<Self> {
        let admin = cluster.admin(0);
        let size = (CHUNKS * MIB).to_string();
        let name = settle::until(settle::deadline(), async || {
            let made = admin.reservation(&["reserve", "create", "--size", &size, "--for", "1h"])?;
            let is_as_planned = holds(&made, FAILING) && !holds(&made, SPARE);
            if !is_as_planned {
                admin.run(&["reserve", "return", &made.reservation])?;
            }
            ensure!(is_as_planned, "{made:?}");
            Ok(made.reservation)
        })
        .await?;
        let (s3, stored) = (cluster.s3(0), 0);
        let mut reserved = Self {
            s3,
            admin,
            name,
            stored,
        };
        reserved.store_up_to(1).await?;
        Ok(reserved)
    }

    async fn store_up_to(&mut self, chunks: u64) -> anyhow::Result<()> {
        while self.stored < chunks {
            let key = format!("{}/{}", self.name, self.stored);
            put(&self.s3, &key, &[(HEADER, &self.name)]).await?.expect(200)?;
            self.stored += 1;
        }
        Ok(())
    }

    /// After a fault: the next write is not rejected, the space moves, and everything that was reserved fits.
    async fn fails_over(mut self, fault: &str) -> anyhow::Result<()> {
        println!("{fault}");
        self.store_up_to(self.stored + 1).await?;
        wait_until(&self.admin, &self.name, |it| {
            it.state == "active" && holds(it, SPARE)
        })
        .await?;
        self.store_up_to(CHUNKS).await?;
        self.admin.run(&["reserve", "return", &self.name])?;
        Ok(())
    }

    /// After a fault while the spare vendor is in maintenance: the reservation is short until that ends.
    async fn stays_short_until_the_spare_returns(self, cluster: &Cluster) -> anyhow::Result<()> {
        let short = wait_until(&self.admin, &self.name, |it| it.state == "short" && it.left == 0).await?;
        ensure!(short.used + short.short == short.bytes, "{short:?}");
        let headers = [(HEADER, self.name.as_str())];
        let request = Request::object("PUT", BUCKET, "short").headers(&headers);
        let response = settle::until(settle::deadline(), async || {
            let response = self
                .s3
                .send(&request, Body::Content(Content::new(1, "short", MIB)))
                .await?;
            let is_final = response.status() < 500 || response.text().contains("is short of space");
            ensure!(is_final, "{}", response.text());
            Ok(response)
        })
        .await?;
        response.expect(503)?;
        settle::until(settle::deadline(), async || {
            let page = cluster.metads[0].daemon.metrics().await?;
            let bytes = metrics::sum(&page, "ullage_metad_reservation_bytes", "state=\"short\"");
            ensure!(
                bytes.is_some_and(|bytes| bytes > 0.0),
                "{bytes:?} bytes are short"
            );
            Ok(())
        })
        .await?;
        self.admin.run(&["vendor", "cancel", SPARE])?;
        self.fails_over("the spare vendor is back").await
    }
}

fn prepare() -> anyhow::Result<Cluster> {
    let agent = |mebibytes: u64, region: &str| AgentPlan {
        devices: 1,
        device_capacity: mebibytes * MIB,
        region: region.to_owned(),
        ..AgentPlan::default()
    };
    Cluster::prepare(Plan {
        metads: 1,
        agents: vec![agent(1024, "there"), agent(512, "here"), agent(192, "here")],
        gateways: 1,
        // No vendor is declared dead during the test: space must move long before that. A vendor that is merely slow must
        // not become stale, or the gateway would obtain a lease at the spare vendor before the fault.
        metad_settings: "vendors.heartbeat_ms = 300\nvendors.stale_ms = 8000\nvendors.dead_ms = 900000\n\
                         vendors.give_up_ms = 1800000"
            .to_owned(),
        ..Plan::default()
    })
}

fn set_class(admin: &Admin, bounds: &[&str]) -> anyhow::Result<()> {
    let rule = ["class", "set", "STANDARD", "--copies", "2", "--chunk", "1MiB"];
    admin.run(&[&rule[..], bounds].concat()).map(drop)
}

async fn start(cluster: &mut Cluster) -> anyhow::Result<Admin> {
    cluster.start_all().await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let admin = cluster.admin(0);
    set_class(&admin, &["--max-price", "5"])?;
    Ok(admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn space_moves_from_a_vendor_that_dies_or_leaves() -> anyhow::Result<()> {
    let mut cluster = prepare()?;
    let admin = start(&mut cluster).await?;

    let reserved = Reserved::begin(&cluster).await?;
    cluster.agents[0].kill()?;
    reserved.fails_over("killed").await?;
    cluster.agents[0].restart().await?;

    for plan in [&["maintenance", FAILING, "--for", "1h"][..], &["drain", FAILING]] {
        let reserved = Reserved::begin(&cluster).await?;
        admin.run(&[&["vendor"], plan].concat())?;
        reserved.fails_over(plan[0]).await?;
        admin.run(&["vendor", "cancel", FAILING])?;
    }

    let reserved = Reserved::begin(&cluster).await?;
    set_class(&admin, &["--regions", "here"])?;
    reserved.fails_over("the class excludes its region").await?;
    set_class(&admin, &["--max-price", "5"])?;

    let reserved = Reserved::begin(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    cluster.agents[0].kill()?;
    reserved.stays_short_until_the_spare_returns(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_moves_from_a_vendor_that_still_sends_heartbeats() -> anyhow::Result<()> {
    let mut cluster = prepare()?;
    let admin = start(&mut cluster).await?;

    let reserved = Reserved::begin(&cluster).await?;
    let device = cluster.devices(0).remove(0);
    std::fs::rename(&device, device.with_extension("gone"))?;
    reserved.fails_over("its device is gone").await?;
    std::fs::rename(device.with_extension("gone"), &device)?;

    let reserved = Reserved::begin(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    let agent = &mut cluster.agents[0];
    let advertise = |address| format!("advertise = \"{address}\"");
    agent.kill()?;
    agent.edit_settings(&advertise(agent.address), &advertise(agent.host.at(9329)))?;
    agent.restart().await?;
    // The restart alone may make it stale for a moment, so wait for the cause that lasts.
    settle::until(settle::deadline(), async || {
        ensure!(
            admin.status()?.finding("vendor_unreachable").is_some(),
            "it counts as reachable"
        );
        Ok(())
    })
    .await?;
    reserved.stays_short_until_the_spare_returns(&cluster).await
}

/// Moves the device of the failing vendor to a file system of 512 MiB. Returns that, with the directory of its image.
fn own_disk(cluster: &Cluster, test: &str) -> anyhow::Result<Option<(LoopFileSystem, tempfile::TempDir)>> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(test, &reason);
        return Ok(None);
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 512 * MIB)?;
    let device = disk.path().join("device");
    std::fs::create_dir(&device)?;
    let paths = [cluster.devices(0).remove(0), device].map(|path| format!("{path:?}"));
    cluster.agents[0].edit_settings(&paths[0], &paths[1])?;
    Ok(Some((disk, directory)))
}

#[tokio::test(flavor = "multi_thread")]
async fn space_moves_from_a_disk_that_its_owner_fills() -> anyhow::Result<()> {
    let cluster = prepare()?;
    let Some(disk) = own_disk(&cluster, "space_moves_from_a_disk_that_its_owner_fills")? else {
        return Ok(());
    };
    // Declared after the disk, so that the vendor stops before the disk is unmounted.
    let mut cluster = cluster;
    let admin = start(&mut cluster).await?;

    let reserved = Reserved::begin(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    disk.0.fill(MIB / 2)?;
    reserved.stays_short_until_the_spare_returns(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_moves_from_a_failed_device_beside_a_working_one() -> anyhow::Result<()> {
    let cluster = prepare()?;
    let Some(disk) = own_disk(&cluster, "space_moves_from_a_failed_device_beside_a_working_one")? else {
        return Ok(());
    };
    // Declared after the disk, so that the vendor stops before the disk is unmounted.
    let mut cluster = cluster;
    let working = cluster.devices(0).remove(0);
    let devices =
        format!("[[device]]\npath = {working:?}\ncapacity = \"192MiB\"\nclass = \"ssd\"\n\n[[device]]");
    cluster.agents[0].edit_settings("[[device]]", &devices)?;
    let admin = start(&mut cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    let create = ["reserve", "create", "--size", "80MiB", "--for", "1h"];
    let name = settle::until(settle::deadline(), async || admin.reservation(&create))
        .await?
        .reservation;

    disk.0.cut_power()?;
    // The vendor notices the failure when it writes.
    settle::until(settle::deadline(), async || {
        put(&cluster.s3(0), "probe", &[]).await?;
        let shown = admin.reservation(&["reserve", "show", &name])?;
        // Of the working device, 64 MiB are usable.
        let mut parts = shown.vendors.iter();
        let is_released = parts.all(|part| part.name != FAILING || part.reserved <= 64 * MIB);
        ensure!(
            is_released && shown.state == "short" && shown.left > 0,
            "{shown:?}"
        );
        Ok(())
    })
    .await?;
    admin.run(&["vendor", "cancel", SPARE])?;
    wait_until(&admin, &name, |it| it.state == "active" && holds(it, SPARE)).await?;
    put(&cluster.s3(0), "after", &[(HEADER, &name)])
        .await?
        .expect(200)
        .map(drop)
}
