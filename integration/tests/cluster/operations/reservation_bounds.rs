//! Limits on the size, duration and number of reservations, and on the price of their vendors.
//!
//! No setting shortens the week for which an ended reservation is listed. model/tests/fat/reservations.rs
//! checks the end of that week.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use ullage_integration::admin_json::Reservation;
use ullage_integration::cluster::AgentPlan;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;

use super::fixture::{BUCKET, Fixture, TIMEOUT, json, plan};
use super::mock_vendor::{self, MockVendor};

const EIB: u64 = 1 << 60;

fn split_args(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

async fn create(store: &Fixture, options: &str) -> anyhow::Result<Reservation> {
    let command = format!("reserve create {options}");
    settle::until(TIMEOUT, async || store.admin.reservation(&split_args(&command))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn size_duration_and_number_of_reservations_are_limited() -> anyhow::Result<()> {
    let mut store = Fixture::start("reservation_bounds", mock_vendor::plan("")).await?;
    // Each vendor reports 2 EiB. With less, the largest reservations would be rejected for lack of space.
    let vendors = MockVendor::replace_agents(&mut store, 128)?;
    let heartbeats = async {
        loop {
            for vendor in &vendors {
                settle::until(TIMEOUT, async || vendor.heartbeat(Vec::new()).await).await?;
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::select! {
        failure = heartbeats => failure,
        result = check_limits(&store) => result,
    }
}

async fn check_limits(store: &Fixture) -> anyhow::Result<()> {
    for (size, duration, reason) in [
        (EIB + 1, "1h", "1 byte to 1.0 EiB"),
        (1, "999ms", "1 s to 366 days"),
        (1, "8785h", "1 s to 366 days"),
    ] {
        let command = format!("reserve create --size {size} --for {duration}");
        store.expect_rejection(&split_args(&command), reason).await?;
    }
    let shortest = create(store, "--size 1 --for 1s").await?.reservation;
    let largest = create(store, &format!("--size {EIB} --for 366d")).await?;
    ensure!(largest.state == "active" && largest.bytes == EIB, "{largest:?}");
    store.run(&["reserve", "return", &largest.reservation]).await?;
    settle::until(TIMEOUT, async || {
        let reservation = store.admin.reservation(&["reserve", "show", &shortest])?;
        ensure!(reservation.state == "expired", "{reservation:?}");
        Ok(())
    })
    .await?;

    // The two reservations that have ended are still listed, but do not count.
    try_join_all((0..10).map(|user| reserve_100(store, user))).await?;
    let active = settle::until(TIMEOUT, async || {
        let list: Vec<Reservation> = serde_json::from_value(json(&store.admin, &["reserve", "list"])?)?;
        let (active, ended): (Vec<_>, Vec<_>) = list.into_iter().partition(|row| row.state == "active");
        let counts = (active.len(), ended.len());
        ensure!(counts == (1000, 2), "(active, ended) are {counts:?}");
        Ok(active)
    })
    .await?;
    let one_more = split_args("reserve create --size 1 --for 1h");
    store
        .expect_rejection(&one_more, "the store can have at most 1000 at a time")
        .await?;
    store.run(&["reserve", "return", &active[0].reservation]).await?;
    store.run(&one_more).await.map(drop)
}

/// Creates a user, who then creates reservations until the limit of 100 per user is reached.
async fn reserve_100(store: &Fixture, user: u32) -> anyhow::Result<()> {
    let created = store
        .run(&["user", "create", &format!("user-{user}"), "--policy=readwrite"])
        .await?;
    let field = |name: &str| created[name].as_str().map(str::to_owned).context("no key");
    let credentials = Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    };
    let s3 = S3::new(store.cluster.gateways[0].address, credentials);
    let query = [("for", "1h"), ("size", "1"), ("ullage-reservation", "")];
    let request = Request::object("POST", "", "").query(&query);
    for _ in 0..100 {
        s3.send(&request, Body::Empty).await?.expect(200)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_moves_when_a_price_increase_is_approved() -> anyhow::Result<()> {
    let agents = vec![AgentPlan::default(); 2];
    let mut store = Fixture::start("reservation_prices", plan(agents, "vendors.stale_ms = 50000")).await?;
    store
        .run(&split_args("class set CHEAP --copies 2 --max-price 5"))
        .await?;
    let agent = &mut store.cluster.agents[0];
    agent.kill()?;
    agent.edit_settings("price = 0", "price = 10")?;
    agent.restart().await?;

    // The old price applies until the approval, and both vendors are needed for two copies.
    let mut price_limited = Vec::new();
    for constraint in ["--class CHEAP", "--max-price 5"] {
        price_limited.push(create(&store, &format!("--size 8MiB --for 1h {constraint}")).await?);
    }
    let third = store.cluster.add_agent(&AgentPlan::default())?;
    store.cluster.agents[third].restart().await?;
    store
        .run(&split_args("vendor approve-price vendor-1 --price 10"))
        .await?;

    for before in &price_limited {
        let name = before.reservation.as_str();
        ensure!(vendors(before) == ["vendor-1", "vendor-2"], "{before:?}");
        settle::until(TIMEOUT, async || {
            let after = store.admin.reservation(&["reserve", "show", name])?;
            let has_moved = vendors(&after) == ["vendor-2", "vendor-3"];
            ensure!(
                has_moved && after.state == "active" && after.left == after.bytes,
                "{after:?}"
            );
            Ok(())
        })
        .await?;
    }
    // STANDARD allows every vendor, so only the reservation's own price limit excludes vendor-1.
    let headers = [("x-ullage-reservation", price_limited[1].reservation.as_str())];
    let put = Request::object("PUT", BUCKET, "key").headers(&headers);
    settle::during(Fault::VendorOutage, TIMEOUT, async || {
        store
            .s3
            .send(&put, Body::Content(store.content("key")))
            .await?
            .expect(200)
    })
    .await?;
    let holders = settle::until(TIMEOUT, async || store.holders("key")).await?;
    ensure!(holders.iter().eq(["vendor-2", "vendor-3"]), "{holders:?}");
    Ok(())
}

fn vendors(reservation: &Reservation) -> Vec<&str> {
    let mut names: Vec<_> = reservation
        .vendors
        .iter()
        .map(|part| part.name.as_str())
        .collect();
    names.sort_unstable();
    names
}
