//! The off-site copy of one server with four disks, at two friends behind NAT routers and 10 Mbit/s links.

mod classes;
mod damage;
mod restore;
mod sending;
mod settings;

use anyhow::{Context as _, ensure};
use std::time::{SystemTime, UNIX_EPOCH};
use ullage_admin_api::off_site::{GetOffSite, OffSite};
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{EmulatedLink, Host, Network, Placement};
use ullage_integration::content::Content;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::friend::Friend;
use ullage_integration::http1::Body;
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::s3::S3;
use ullage_integration::settle;

const BUCKET: &str = "private-photos";
const MIB: u64 = 1 << 20;
const LINK: EmulatedLink = EmulatedLink::mbit(10, 10, 30);
const DISKS: usize = 4;
const NAMES: [&str; 2] = ["anna", "ben"];
/// The least that a vendor can offer. It leaves at most 64 MiB for data.
const SMALL: &str = "192MiB";
/// A rate limit under which nothing more is sent during a test.
const STANDSTILL: &str = "1B/s";

struct Home {
    friends: Vec<Friend>,
    hosts: Vec<Host>,
    /// The link of the next friend.
    link: EmulatedLink,
    store: DiskStore,
    // Declared last, because the processes use its namespaces.
    network: Network,
}

impl Home {
    /// Starts the server without friends. Returns `None` if the test is skipped.
    async fn start_alone(flags: &[(&str, &str)]) -> anyhow::Result<Option<Self>> {
        if let Some(reason) = Placement::Namespaces.unavailable() {
            skip(std::thread::current().name().unwrap_or("off_site"), &reason);
            return Ok(None);
        }
        let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; DISKS])? else {
            return Ok(None);
        };
        let network = Network::new(Placement::Namespaces)?;
        store.set_flag(0, "--address", format!("{}:{NODE_PORT}", network.own_address()));
        for (flag, value) in flags {
            store.set_flag(0, flag, value);
        }
        store.start().await?;
        store.admin(0).wait_until_healthy(settle::deadline()).await?;
        store.s3(0).create_bucket(BUCKET).await?;
        Ok(Some(Self {
            friends: Vec::new(),
            hosts: Vec::new(),
            link: LINK,
            store,
            network,
        }))
    }

    /// Also invites two friends that offer `capacity` each, and keeps `STANDARD` there.
    async fn start(capacity: &str, flags: &[(&str, &str)]) -> anyhow::Result<Option<Self>> {
        let Some(mut home) = Self::start_alone(flags).await? else {
            return Ok(None);
        };
        for name in NAMES {
            home.invite(name, capacity, &["--off-site"]).await?;
        }
        home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
        Ok(Some(home))
    }

    async fn invite(&mut self, name: &str, capacity: &str, flags: &[&str]) -> anyhow::Result<()> {
        let token = self
            .admin()
            .run(&[&["invite", "vendor", "--owner", name], flags].concat())?;
        self.join(name, capacity, &token).await
    }

    async fn join(&mut self, name: &str, capacity: &str, token: &str) -> anyhow::Result<()> {
        let host = self.network.add_behind_router(Some(self.link), true)?;
        let flags = ["--capacity", capacity];
        let friend = Friend::join_inside(host.wrapper(), name, host.ip, token.trim(), &flags).await?;
        friend.wait_for_output("outbound-only").await?;
        self.friends.push(friend);
        self.hosts.push(host);
        Ok(())
    }

    fn admin(&self) -> Admin {
        self.store.admin(0)
    }

    fn s3(&self) -> S3 {
        self.store.s3(0)
    }

    async fn put(&self, key: &str, length: u64) -> anyhow::Result<()> {
        self.s3()
            .put(BUCKET, key, Body::Content(content(key, length)))
            .await
            .map(drop)
    }

    async fn check(&self, key: &str, length: u64) -> anyhow::Result<()> {
        self.s3().check(BUCKET, key, content(key, length)).await
    }

    async fn status(&self) -> anyhow::Result<OffSite> {
        self.admin().call(&GetOffSite {}).await
    }

    async fn wait_for_status(&self, predicate: impl Fn(&OffSite) -> bool) -> anyhow::Result<OffSite> {
        settle::until(settle::deadline(), async || {
            let status = self.status().await?;
            ensure!(predicate(&status), "{status:#?}\n{:#?}", self.admin().findings()?);
            Ok(status)
        })
        .await
    }

    /// Waits until everything that has been written so far is off-site.
    async fn wait_until_safe(&self) -> anyhow::Result<OffSite> {
        let now = now_ms()?;
        self.wait_for_status(|it| it.safe_until_ms > Some(now)).await
    }

    fn limit(&self, rate: &str) -> anyhow::Result<()> {
        self.admin().run(&["off-site", "limit", rate]).map(drop)
    }

    /// Returns the bytes that the links have carried to the friends and from them, with all headers.
    fn traffic(&self) -> anyhow::Result<(u64, u64)> {
        let mut total = (0, 0);
        for host in &self.hosts {
            let bytes = host.link_bytes()?;
            total = (total.0 + bytes.to_vendor, total.1 + bytes.from_vendor);
        }
        Ok(total)
    }

    /// Destroys the server, and starts the preview of a restore on new disks at a new address, which it returns.
    fn destroy_and_preview(&mut self) -> anyhow::Result<String> {
        self.store.lose_data(0)?;
        for disk in 0..DISKS {
            self.store.disk(0, disk).replace(Medium::MOUNT)?;
        }
        let address = format!("{}:{}", self.network.own_address(), NODE_PORT + 1000);
        self.store.set_flag(0, "--address", &address);
        self.store.set_flag(0, "--restore-from", "off-site");
        self.store.machine(0).spawn()?;
        Ok(address)
    }
}

fn content(key: &str, length: u64) -> Content {
    Content::new(1, key, length)
}

fn now_ms() -> anyhow::Result<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    now.as_millis().try_into().context("the clock is wrong")
}
