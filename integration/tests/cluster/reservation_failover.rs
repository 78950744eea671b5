//! When a vendor cannot accept writes, for whatever reason, its part of a reservation moves to another
//! vendor. If it cannot move, both the reservation list and the S3 error report that the reservation is short
//! of space.

use anyhow::ensure;
use ullage_integration::admin_json::{Admin, Reservation};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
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

/// Stores one chunk.
pub(super) async fn put(s3: &S3, key: &str, headers: &[(&str, &str)]) -> anyhow::Result<Response> {
    let request = Request::object("PUT", BUCKET, key).headers(headers);
    let response = s3
        .send(&request, Body::Content(Content::new(1, key, MIB)))
        .await?;
    response.ensure_served()?;
    Ok(response)
}

/// Stores one chunk under a reservation while one of its vendors fails or recovers.
async fn put_during_outage(s3: &S3, key: &str, reservation: &str) -> anyhow::Result<()> {
    let attempt = async || put(s3, key, &[(HEADER, reservation)]).await;
    let response = settle::during(Fault::VendorOutage, settle::deadline(), attempt).await?;
    response.expect(200).map(drop)
}

pub(super) fn holds(reservation: &Reservation, vendor: &str) -> bool {
    reservation.vendors.iter().any(|part| part.name == vendor)
}

pub(super) async fn wait_until(
    admin: &Admin,
    name: &str,
    predicate: impl Fn(&Reservation) -> bool,
) -> anyhow::Result<Reservation> {
    settle::until(settle::deadline(), async || {
        let reservation = admin.get::<Reservation>(&format!("/v1/reservations/{name}"))?;
        ensure!(predicate(&reservation), "{reservation:?}");
        Ok(reservation)
    })
    .await
}

/// A reservation at two vendors, from which the gateway holds a lease.
struct TestReservation {
    s3: S3,
    admin: Admin,
    name: String,
    stored: u64,
}

impl TestReservation {
    /// Also waits until the failing vendor has recovered from the previous fault.
    async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        let admin = cluster.admin(0);
        let size = (CHUNKS * MIB).to_string();
        let name = settle::until(settle::deadline(), async || {
            let created = admin.reservation(&["reserve", "create", "--size", &size, "--for", "1h"])?;
            let is_as_planned = holds(&created, FAILING) && !holds(&created, SPARE);
            if !is_as_planned {
                admin.run(&["reserve", "return", &created.reservation])?;
            }
            ensure!(is_as_planned, "{created:?}");
            Ok(created.reservation)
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
            put_during_outage(&self.s3, &key, &self.name).await?;
            self.stored += 1;
        }
        Ok(())
    }

    /// Checks that after a fault the next write is not rejected, the reserved space moves, and the full
    /// reserved amount can be stored.
    async fn assert_fails_over(mut self, fault: &str) -> anyhow::Result<()> {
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

    /// Checks that after a fault, while the spare vendor is in maintenance, the reservation is short until
    /// the maintenance ends.
    async fn assert_short_until_spare_returns(self, cluster: &Cluster) -> anyhow::Result<()> {
        let short = wait_until(&self.admin, &self.name, |it| it.state == "short" && it.left == 0).await?;
        ensure!(short.used + short.short == short.bytes, "{short:?}");
        let headers = [(HEADER, self.name.as_str())];
        let request = Request::object("PUT", BUCKET, "short").headers(&headers);
        let response = settle::during(Fault::VendorOutage, settle::deadline(), async || {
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
        self.assert_fails_over("the spare vendor is back").await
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
                         vendors.lost_after_ms = 1800000"
            .to_owned(),
        ..Plan::default()
    })
}

fn set_class(admin: &Admin, constraints: &[&str]) -> anyhow::Result<()> {
    let rule = ["class", "set", "STANDARD", "--copies", "2", "--chunk", "1MiB"];
    admin.run(&[&rule[..], constraints].concat()).map(drop)
}

async fn start(cluster: &mut Cluster) -> anyhow::Result<Admin> {
    cluster.start_all().await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let admin = cluster.admin(0);
    admin.run(&["class", "update", "STANDARD", "--clear", "regions"])?;
    set_class(&admin, &["--max-price", "5"])?;
    Ok(admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_moves_off_vendor_that_dies_or_leaves() -> anyhow::Result<()> {
    let mut cluster = prepare()?;
    let admin = start(&mut cluster).await?;

    let reserved = TestReservation::create(&cluster).await?;
    cluster.agents[0].kill()?;
    reserved.assert_fails_over("killed").await?;
    cluster.agents[0].restart().await?;

    for plan in [&["maintenance", FAILING, "--for", "1h"][..], &["drain", FAILING]] {
        let reserved = TestReservation::create(&cluster).await?;
        admin.run(&[&["vendor"], plan].concat())?;
        reserved.assert_fails_over(plan[0]).await?;
        admin.run(&["vendor", "cancel", FAILING])?;
    }

    let reserved = TestReservation::create(&cluster).await?;
    set_class(&admin, &["--regions", "here"])?;
    reserved
        .assert_fails_over("the class excludes its region")
        .await?;
    admin.run(&["class", "update", "STANDARD", "--clear", "regions"])?;
    set_class(&admin, &["--max-price", "5"])?;

    let reserved = TestReservation::create(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    cluster.agents[0].kill()?;
    reserved.assert_short_until_spare_returns(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_moves_off_unusable_vendor_that_still_sends_heartbeats() -> anyhow::Result<()> {
    let mut cluster = prepare()?;
    let admin = start(&mut cluster).await?;

    let reserved = TestReservation::create(&cluster).await?;
    let device = cluster.devices(0).remove(0);
    std::fs::rename(&device, device.with_extension("gone"))?;
    reserved.assert_fails_over("its device is gone").await?;
    std::fs::rename(device.with_extension("gone"), &device)?;

    let reserved = TestReservation::create(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    let agent = &mut cluster.agents[0];
    let advertise = |address| format!("advertise = \"{address}\"");
    agent.kill()?;
    agent.edit_settings(&advertise(agent.address), &advertise(agent.host.at(9329)))?;
    agent.restart().await?;
    // The restart alone may make the vendor stale for a moment, so wait for the permanent cause.
    settle::until(settle::deadline(), async || {
        ensure!(
            admin.status()?.finding("vendor_unreachable").is_some(),
            "the vendor is still considered reachable"
        );
        Ok(())
    })
    .await?;
    reserved.assert_short_until_spare_returns(&cluster).await
}

/// Moves the failing vendor's device to a 512 MiB file system. Returns the file system and the directory that
/// holds its image.
fn move_to_loop_disk(
    cluster: &Cluster,
    test: &str,
) -> anyhow::Result<Option<(LoopFileSystem, tempfile::TempDir)>> {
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
async fn reserved_space_moves_off_disk_that_its_owner_fills() -> anyhow::Result<()> {
    let cluster = prepare()?;
    let Some(disk) = move_to_loop_disk(&cluster, "reserved_space_moves_off_disk_that_its_owner_fills")?
    else {
        return Ok(());
    };
    // Declared after the disk, so that the vendor stops before the disk is unmounted.
    let mut cluster = cluster;
    let admin = start(&mut cluster).await?;

    let reserved = TestReservation::create(&cluster).await?;
    admin.run(&["vendor", "maintenance", SPARE, "--for", "1h"])?;
    disk.0.fill(MIB / 2)?;
    reserved.assert_short_until_spare_returns(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_moves_off_failed_device_while_another_works() -> anyhow::Result<()> {
    let cluster = prepare()?;
    let Some(disk) = move_to_loop_disk(
        &cluster,
        "reserved_space_moves_off_failed_device_while_another_works",
    )?
    else {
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
    settle::during(Fault::FailedDisk, settle::deadline(), async || {
        put(&cluster.s3(0), "probe", &[]).await?;
        let reservation = admin.get::<Reservation>(&format!("/v1/reservations/{name}"))?;
        // The working device has 64 MiB of usable space.
        let mut parts = reservation.vendors.iter();
        let is_released = parts.all(|part| part.name != FAILING || part.reserved <= 64 * MIB);
        ensure!(
            is_released && reservation.state == "short" && reservation.left > 0,
            "{reservation:?}"
        );
        Ok(())
    })
    .await?;
    admin.run(&["vendor", "cancel", SPARE])?;
    wait_until(&admin, &name, |it| it.state == "active" && holds(it, SPARE)).await?;
    put_during_outage(&cluster.s3(0), "after", &name).await
}
