//! Reserved space belongs to its user until it is used, returned or expired. This holds when other users fill
//! the store, and when a gateway, the metadata leader or a vendor is lost.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use ullage_integration::admin_json::{Admin, Reservation};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
/// One chunk of the class STANDARD.
const CHUNK: u64 = 4 * MIB;
const HEADER: &str = "x-ullage-reservation";
/// When one of four vendors is lost and the other three are full, a reservation of this size is short by at
/// least six chunks.
const RESERVED: &str = "128MiB";
const RESERVED_BYTES: u64 = 128 * MIB;
/// The lifetime of a reservation whose expiry the test waits for.
const SHORT_TTL: &str = "10s";
/// More than all vendors together can store.
const MAX_OBJECTS: u32 = 400;

/// A client that stores each object once, with contents derived from `seed`.
struct Writer {
    name: &'static str,
    class: &'static str,
    seed: u64,
    /// The number of objects that it has tried to store.
    attempts: u32,
    stored: Vec<(String, Content)>,
}

impl Writer {
    fn new(name: &'static str, seed: u64) -> Self {
        Self {
            name,
            class: "STANDARD",
            seed,
            attempts: 0,
            stored: Vec::new(),
        }
    }

    /// Stores one more chunk, under `reservation` if one is given. The store may be full.
    async fn put(&mut self, s3: &S3, reservation: Option<&str>) -> anyhow::Result<Response> {
        self.attempts += 1;
        let key = format!("{}/{}", self.name, self.attempts);
        let content = Content::new(self.seed, &key, CHUNK);
        let mut headers = vec![("x-amz-storage-class", self.class)];
        headers.extend(reservation.map(|name| (HEADER, name)));
        let request = Request::object("PUT", BUCKET, &key).headers(&headers);
        let response = s3
            .retrying(Fault::FullDisk)
            .send(&request, Body::Content(content))
            .await?;
        if response.status() == 200 {
            self.stored.push((key, content));
        }
        Ok(response)
    }

    /// Stores objects until one is rejected. Returns the number stored and the rejection.
    async fn fill(&mut self, s3: &S3, reservation: Option<&str>) -> anyhow::Result<(u64, Response)> {
        for number in 0..u64::from(MAX_OBJECTS) {
            let response = self.put(s3, reservation).await?;
            if response.status() != 200 {
                return Ok((number, response));
            }
        }
        bail!("the store accepted {MAX_OBJECTS} objects, which exceeds its capacity")
    }

    /// Like `fill`, but first waits until a write succeeds, because a gateway caches an out-of-space
    /// rejection for half a second.
    async fn fill_again(&mut self, s3: &S3) -> anyhow::Result<(u64, Response)> {
        settle::during(Fault::FullDisk, settle::deadline(), async || {
            self.put(s3, None).await?.expect(200)
        })
        .await?;
        let (more, full) = self.fill(s3, None).await?;
        Ok((more + 1, full))
    }

    /// Deletes the writer's oldest objects.
    async fn delete_oldest(&mut self, s3: &S3, objects: usize) -> anyhow::Result<()> {
        for (key, _) in self.stored.drain(..objects) {
            s3.delete(BUCKET, &key).await?;
        }
        Ok(())
    }

    async fn check(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, content) in &self.stored {
            s3.check(BUCKET, key, *content).await?;
        }
        Ok(())
    }
}

/// Fills the space that is left at individual vendors. For a class with two copies, the store is full even if
/// one vendor still has space.
async fn fill_each_vendor(admin: &Admin, s3: &S3, seed: u64) -> anyhow::Result<()> {
    admin.run(&["class", "set", "SINGLE", "--copies", "1"])?;
    let mut single = Writer {
        class: "SINGLE",
        ..Writer::new("single", seed)
    };
    // The gateway may not know the class yet.
    settle::during(Fault::FullDisk, settle::deadline(), async || {
        expect_error(&single.fill(s3, None).await?.1, 507, "InsufficientStorage")
    })
    .await
}

fn show_reservation(admin: &Admin, name: &str) -> anyhow::Result<Reservation> {
    admin.get::<Reservation>(&format!("/v1/reservations/{name}"))
}

/// Waits until a reservation is in `state`.
async fn wait_for_state(admin: &Admin, name: &str, state: &str) -> anyhow::Result<Reservation> {
    settle::until(settle::deadline(), async || {
        let now = show_reservation(admin, name)?;
        ensure!(now.state == state, "the reservation is not {state}: {now:?}");
        Ok(now)
    })
    .await
}

/// Keeps a short-lived reservation from expiring. Returns only if an extension fails.
async fn keep_extending(admin: &Admin, name: &str) -> anyhow::Error {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if let Err(error) = admin.reservation(&["reserve", "extend", name, "--for", SHORT_TTL]) {
            return error;
        }
    }
}

fn expect_error(response: &Response, status: u16, code: &str) -> anyhow::Result<()> {
    let actual_code = response.element("Code");
    ensure!(
        (response.status(), actual_code.as_deref()) == (status, Some(code)),
        "{}: {}",
        response.status(),
        response.text()
    );
    Ok(())
}

fn plan() -> Plan {
    let agent = AgentPlan {
        devices: 1,
        device_capacity: 384 * MIB,
        ..AgentPlan::default()
    };
    Plan {
        agents: vec![agent; 4],
        // An unresponsive vendor is declared dead quickly, but is not declared lost until much later.
        metad_settings: "vendors.dead_ms = 8000".to_owned(),
        ..Plan::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_survives_full_store_and_node_failures() -> anyhow::Result<()> {
    let seed = seed::announce("reserved_space_survives_full_store_and_node_failures");
    // The test counts the objects that fit, so deleted data must have left before the store is filled.
    let mut cluster = Cluster::start(plan().without_deletion_delay()).await?;
    let (root, admin) = (cluster.s3(0), cluster.admin(0));
    root.create_bucket(BUCKET).await?;
    // A move briefly holds space at two vendors. That space would be freed after the store was reported full.
    admin.run(&["rebalance", "pause"])?;
    let anna = Credentials {
        access_key: "ANNAKEY0000000000001".to_owned(),
        secret_key: "a secret long enough".to_owned(),
    };
    let keys = ["--access-key", &anna.access_key, "--secret-key", &anna.secret_key];
    admin.run(&[&["user", "create", "anna", "--policy=readwrite"][..], &keys].concat())?;
    let client = |cluster: &Cluster, gateway: usize| S3::new(cluster.gateways[gateway].address, anna.clone());
    let (first, second) = (client(&cluster, 0), client(&cluster, 1));

    // One reservation is requested through S3, and one by an operator.
    let query = [("ullage-reservation", ""), ("size", RESERVED), ("for", "1h")];
    let request = Request::object("POST", "", "").query(&query);
    let created = first.send(&request, Body::Empty).await?.expect(200)?;
    let name = created
        .element("Id")
        .context("the response has no reservation id")?;
    let name = name.as_str();
    let create = ["reserve", "create", "--size", "12MiB", "--user", "anna", "--for"];
    let returned = admin.reservation(&[&create[..], &["1h"]].concat())?.reservation;

    // Another user fills all space except for a short-lived reservation.
    let mut others = Writer::new("others", seed);
    let (_, full) = others.fill(&root, None).await?;
    expect_error(&full, 507, "InsufficientStorage")?;
    println!(
        "other users stored {} objects, then got {}",
        others.stored.len(),
        full.text()
    );
    others.delete_oldest(&root, 12).await?;
    let short_lived = settle::until(settle::deadline(), async || {
        admin.reservation(&[&create[..], &[SHORT_TTL]].concat())
    })
    .await?
    .reservation;
    // The reservation must outlast the filling, however long that takes.
    let (_, full) = tokio::select! {
        filled = others.fill(&root, None) => filled?,
        error = keep_extending(&admin, &short_lived) => return Err(error),
    };
    expect_error(&full, 507, "InsufficientStorage")?;
    // The reservation expires automatically, and its space becomes available to all users.
    wait_for_state(&admin, &short_lived, "expired").await?;
    // Space from deleted or moved copies must not be freed after the store is considered full.
    cluster.settle(0).await?;
    let (more, full) = others.fill_again(&root).await?;
    ensure!(
        more >= 2,
        "only {more} objects fit after a reservation of 3 expired"
    );
    expect_error(&full, 507, "InsufficientStorage")?;
    fill_each_vendor(&admin, &root, seed).await?;

    let mut own = Writer::new("anna", seed);
    expect_error(&own.put(&first, None).await?, 507, "InsufficientStorage")?;
    for (client, reservation, status, code) in [
        (&first, short_lived.as_str(), 400, "ReservationEnded"),
        (&first, "reservation-999999", 404, "NoSuchReservation"),
        (&first, "bottle", 400, "InvalidArgument"),
    ] {
        expect_error(&own.put(client, Some(reservation)).await?, status, code)?;
    }
    own.put(&first, Some(name)).await?.expect(200)?;
    own.put(&second, Some(name)).await?.expect(200)?;
    let parts = Content::new(seed, "parts", 2 * CHUNK + MIB);
    put_parts(&second.retrying(Fault::FullDisk), name, "anna/parts", parts).await?;

    // A gateway dies while it holds a lease on part of the reservation and has an upload in flight. Then the
    // leader dies.
    let headers = [(HEADER, name)];
    let request = Request::object("PUT", BUCKET, "anna/never").headers(&headers);
    let mut upload = TcpStream::connect(second.address()).await?;
    upload.write_all(&second.head_bytes(&request, 8 * CHUNK)).await?;
    upload.write_all(&vec![7; usize::try_from(3 * CHUNK)?]).await?;
    let leased: u64 = show_reservation(&admin, name)?
        .vendors
        .iter()
        .map(|it| it.leased)
        .sum();
    ensure!(leased > 0, "no part of the reservation is leased");
    cluster.gateways[1].kill()?;
    let response_bytes = upload.read(&mut [0]).await.unwrap_or(0);
    ensure!(
        response_bytes == 0,
        "the gateway responded before the upload was complete"
    );
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    own.put(&first, Some(name)).await?.expect(200)?;

    // A vendor that holds part of the reservation is lost while the others are full. The reservation is
    // reported as short until space is freed.
    let now = show_reservation(&admin, name)?;
    let largest = now.vendors.iter().max_by_key(|it| it.reserved);
    let lost = largest
        .context("no vendor holds a part of the reservation")?
        .name
        .clone();
    let agent = cluster.agents.iter().position(|node| node.name == lost);
    cluster.agents[agent.context("unknown vendor")?].kill()?;
    let short = wait_for_state(&admin, name, "short").await?;
    ensure!(
        short.short > 0 && short.left + short.short <= short.bytes,
        "{short:?}"
    );
    others.delete_oldest(&root, others.stored.len() / 2).await?;
    let recovered = wait_for_state(&admin, name, "active").await?;
    // A gateway may have leased some of the space at the lost vendor. It returns that lease when it learns of
    // the loss.
    let mut at_lost = recovered.vendors.iter().filter(|it| it.name == lost);
    ensure!(
        at_lost.all(|it| it.reserved == it.leased),
        "the reservation still relies on {lost}: {recovered:?}"
    );
    // If only one vendor has space left, other users' writes fail because the lost vendor is unavailable.
    let (_, full) = others.fill(&root, None).await?;
    ensure!(matches!(full.status(), 503 | 507), "{}", full.text());

    // The full reserved amount can be stored, in whole chunks, even though the dead gateway had leased a part
    // of it.
    let before = own.stored.len() as u64 * CHUNK + parts.length;
    let (stored, used_up) = own.fill(&first, Some(name)).await?;
    // The space that a gateway had leased may still be at the lost vendor. The write then fails because that
    // vendor is unavailable.
    ensure!(matches!(used_up.status(), 403 | 503), "{}", used_up.text());
    let stored = before + stored * CHUNK;
    println!(
        "{} MiB were stored under a reservation of {RESERVED}",
        stored / MIB
    );
    let left = RESERVED_BYTES.saturating_sub(stored);
    let unavailable = if used_up.status() == 503 { 3 * CHUNK } else { 0 };
    ensure!(
        left < CHUNK + unavailable,
        "only {stored} bytes could be stored: {:?}",
        show_reservation(&admin, name)?
    );

    // An extended reservation lasts longer, and the space of a returned one becomes available to all users.
    let extended = admin.reservation(&["reserve", "extend", &returned, "--for", "2d"])?;
    ensure!(extended.until > recovered.until, "{extended:?}");
    others.fill(&root, None).await?;
    admin.reservation(&["reserve", "return", &returned])?;
    expect_error(&own.put(&first, Some(&returned)).await?, 400, "ReservationEnded")?;
    let (more, _) = others.fill_again(&root).await?;
    ensure!(
        more >= 2,
        "only {more} objects fit after a reservation of 3 was returned"
    );

    own.check(&first).await?;
    first.check(BUCKET, "anna/parts", parts).await?;
    others.check(&root).await
}

/// Performs a multipart upload whose parts are stored under a reservation.
async fn put_parts(s3: &S3, reservation: &str, key: &str, content: Content) -> anyhow::Result<()> {
    let upload = s3.create_upload(BUCKET, key).await?;
    let headers = [(HEADER, reservation)];
    let (mut etags, mut offset) = (Vec::new(), 0);
    while offset < content.length {
        let part = content.part(offset, 5 * MIB);
        let number = (etags.len() + 1).to_string();
        let query = [("partNumber", number.as_str()), ("uploadId", upload.as_str())];
        let request = Request::object("PUT", BUCKET, key)
            .query(&query)
            .headers(&headers);
        let response = s3.send(&request, Body::Content(part)).await?;
        etags.push(response.expect(200)?.etag());
        offset += part.length;
    }
    s3.complete_upload(BUCKET, key, &upload, &etags).await?;
    Ok(())
}
