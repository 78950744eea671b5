//! The copy follows in the background, uses the links well, and delays no client.

use super::{BUCKET, Home, LINK, MIB, content};
use anyhow::ensure;
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_admin_api::vendors::ListVendors;
use ullage_integration::clients::repository;
use ullage_integration::content::find;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{metrics, process, seed, settle};

const KEY: &str = "holiday-in-lisbon";

#[tokio::test(flavor = "multi_thread")]
async fn spreads_old_and_new_data_over_two_small_friends_at_link_speed() -> anyhow::Result<()> {
    const OBJECT_BYTES: u64 = 36 * MIB;
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    home.put(KEY, OBJECT_BYTES).await?;
    home.put("inline-shopping-list", 300).await?;
    for name in super::NAMES {
        home.invite(name, super::SMALL, &["--off-site"]).await?;
    }
    let (before, started) = (home.traffic()?.0, Instant::now());
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    home.put("new", OBJECT_BYTES).await?;
    let stored = |status: &super::OffSite| status.friends.iter().map(|it| it.stored_bytes).sum::<u64>();
    home.wait_for_status(|it| stored(it) >= 2 * OBJECT_BYTES).await?;
    let seconds = started.elapsed().as_secs_f64();
    let status = home.wait_until_safe().await?;
    let sent = (home.traffic()?.0 - before) as f64;
    let (per_byte, used) = (
        sent / (2 * OBJECT_BYTES) as f64,
        sent * 8.0 / seconds / (2 * LINK.to_vendor_bits_per_s) as f64,
    );
    println!(
        "{per_byte:.3} bytes per byte; {:.0} % of both links for {seconds:.1} s",
        used * 100.0
    );
    ensure!(per_byte <= 1.1, "{per_byte} bytes per byte");
    // The links are emulated on the same processors as the other tests.
    ensure!(
        used >= seed::ci_or_all(0.3, 0.8),
        "only {used} of the links were used"
    );
    ensure!(
        status
            .friends
            .iter()
            .all(|it| it.stored_bytes > 0 && it.capacity_bytes < 2 * OBJECT_BYTES),
        "{status:#?}"
    );

    let output = home.admin().run(&["off-site", "check", "--samples=2"])?;
    ensure!(
        output.contains("3 objects") && output.contains("2 sample chunks"),
        "{output}"
    );
    for command in [&["off-site", "status"][..], &["status"]] {
        let output = home.admin().run(command)?;
        println!("{output}");
        ensure!(output.contains("everything up to 20"), "{output}");
    }
    let health = home.admin().health()?;
    ensure!(
        health["healthy"] == true && health["protection"]["layout"] == "3+1 shards",
        "{health}"
    );

    let secrets = [
        BUCKET.into(),
        KEY.into(),
        "inline-shopping-list".into(),
        content(KEY, 64).to_vec(),
    ];
    for friend in &mut home.friends {
        friend.daemon.stop().await?;
        ensure!(!friend.daemon.log()?.contains(KEY));
        check_absent(&friend.disk, &secrets)?;
    }
    Ok(())
}

fn check_absent(directory: &Path, secrets: &[Vec<u8>]) -> anyhow::Result<()> {
    let mut files = Vec::new();
    process::visit_files(directory, &mut |path| {
        files.extend(path.is_file().then(|| path.to_owned()))
    });
    ensure!(
        files.iter().any(|path| path.to_string_lossy().contains("backup")),
        "{files:?}"
    );
    for path in files {
        let mut ranges = process::read_sparse(&path)?;
        ranges.push((0, path.to_string_lossy().as_bytes().to_vec()));
        for secret in secrets {
            let is_found = ranges.iter().any(|(_, bytes)| find(bytes, secret).is_some());
            ensure!(
                !is_found,
                "{path:?} contains {:?}",
                String::from_utf8_lossy(secret)
            );
        }
    }
    Ok(())
}

/// Returns how long it takes to write and to read `objects` large ones and ten times as many small ones.
async fn time_requests(home: &Home, objects: u64) -> anyhow::Result<[Duration; 2]> {
    let lengths = (0..objects).flat_map(|_| [8 * MIB].into_iter().chain([100_000; 10]));
    let objects = Vec::from_iter(
        lengths
            .enumerate()
            .map(|(number, length)| (format!("timed-{number}"), length)),
    );
    let started = Instant::now();
    for (key, length) in &objects {
        home.put(key, *length).await?;
    }
    let written = started.elapsed();
    for (key, length) in &objects {
        home.check(key, *length).await?;
    }
    Ok([written, started.elapsed().saturating_sub(written)])
}

/// The ratios are only compared with their goal if `ULLAGE_TEST_ALL` is set, because concurrent tests distort them.
#[tokio::test(flavor = "multi_thread")]
async fn clients_and_the_local_backup_wait_for_no_friend() -> anyhow::Result<()> {
    let (Some(alone), Some(mut home)) = (Home::start_alone(&[]).await?, Home::start("2GiB", &[]).await?)
    else {
        return Ok(());
    };
    for state in ["on", "frozen", "off"] {
        for friend in &mut home.friends {
            match state {
                "frozen" => friend.daemon.freeze()?,
                "off" => friend.daemon.kill()?,
                _ => {}
            }
        }
        let before = home.traffic()?.1;
        let mut ratios = [Vec::new(), Vec::new()];
        for _ in 0..seed::ci_or_all(1, 15) {
            let (without, with) = (time_requests(&alone, 2).await?, time_requests(&home, 2).await?);
            for (ratios, (without, with)) in ratios.iter_mut().zip(without.into_iter().zip(with)) {
                ratios.push(without.div_duration_f64(with));
            }
        }
        let [put, get] = ratios.map(|mut ratios| {
            ratios.sort_by(f64::total_cmp);
            ratios[ratios.len() / 2]
        });
        println!("friends {state}: PUT {put:.2} and GET {get:.2} times as fast as without them");
        ensure!(put.min(get) >= seed::ci_or_all(0.0, 0.9));
        ensure!(
            home.traffic()?.1 - before < 4 * MIB,
            "objects were read from the friends"
        );
        ensure!(
            home.status().await?.waiting_bytes > 0,
            "the writes waited for the friends"
        );
        let backup = wait_for_backup(&home.admin())?;
        let health = home.admin().health()?;
        ensure!(
            health["healthy"] == true && health["protection"]["data"]["disks"] == 1,
            "{health}\n{backup}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn friend_that_outlasts_the_timeout_for_vendors_causes_no_alarm_and_no_second_upload()
-> anyhow::Result<()> {
    const LOST_AFTER_S: u64 = 12;
    let lost_after = format!("{LOST_AFTER_S}s");
    let timeouts = [
        ("--vendors-dead-ms", "10s"),
        ("--vendors-lost-after-ms", &lost_after),
        ("--vendors-audits-per-day", "40000"),
    ];
    let Some(mut home) = Home::start("1GiB", &timeouts).await? else {
        return Ok(());
    };
    home.put("old", 12 * MIB).await?;
    home.wait_until_safe().await?;
    let status = home
        .wait_for_status(|it| {
            it.friends
                .iter()
                .all(|it| it.stored_bytes == 0 || it.proved_ms.is_some())
        })
        .await?;
    let absent = usize::from(status.friends[0].stored_bytes == 0);
    let before = home.traffic()?.0;
    home.friends[absent].daemon.kill()?;
    let killed = Instant::now();
    settle::until(settle::deadline(), async || {
        ensure!(
            killed.elapsed().as_secs() > LOST_AFTER_S + 5 && !home.status().await?.friends[absent].online
        );
        Ok(())
    })
    .await?;
    // The other friend takes new data, so the announced time advances.
    home.put("new", 100_000).await?;
    home.wait_until_safe().await?;
    let findings = home.admin().findings()?;
    ensure!(findings.iter().all(|it| it.severity == "info"), "{findings:?}");
    let refused = home.admin().output(&["off-site", "check"])?;
    ensure!(
        String::from_utf8_lossy(&refused.stderr).contains("is offline"),
        "{refused:?}"
    );

    let vendors = home
        .admin()
        .call(&ListVendors {
            device_paths: Some(false),
        })
        .await?;
    let mut friends = vendors.iter().filter(|it| it.off_site);
    ensure!(
        friends.all(|it| it.lost_after_ms == Some(14 * 86_400_000)),
        "{vendors:#?}"
    );

    // Neither carrying the disk elsewhere nor a new local layout changes the copy.
    home.friends[absent].move_disk("carried")?;
    home.friends[absent].run(&[])?;
    home.wait_for_status(|it| it.friends[absent].online).await?;
    home.admin().run(&[
        "class",
        "update",
        "STANDARD",
        "--data-shards=2",
        "--parity-shards=2",
    ])?;
    home.admin().wait_until_converted(settle::deadline()).await?;
    home.wait_until_safe().await?;
    home.admin().run(&["off-site", "check", "--samples=1"])?;
    let sent = home.traffic()?.0 - before;
    ensure!(sent < 3 * MIB, "{sent} bytes were sent again");

    let page = home.store.nodes.machines[0].daemon.metrics().await?;
    let stored = metrics::sum(&page, "ullage_metad_off_site_stored_bytes", "");
    ensure!(stored > Some((12 * MIB) as f64), "{stored:?}");
    let dashboard =
        std::fs::read_to_string(repository().join("docs/monitoring/dashboards/ullage-off-site.json"))?;
    let words = dashboard.split(|it: char| !it.is_ascii_lowercase() && it != '_');
    for name in words.filter(|word| word.starts_with("ullage_metad_")) {
        ensure!(metrics::sum(&page, name, "").is_some(), "{name} is not exported");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn friends_that_are_absent_after_a_restart_are_reported_as_offline() -> anyhow::Result<()> {
    let Some(mut home) = Home::start("1GiB", &[]).await? else {
        return Ok(());
    };
    home.wait_until_safe().await?;
    home.limit(super::STANDSTILL)?;
    for key in ["first", "second", "third"] {
        home.put(key, MIB).await?;
    }
    home.store.kill(0)?;
    home.friends.iter_mut().try_for_each(|it| it.daemon.kill())?;
    home.store.start_machine(0).await?;
    let status = home.wait_for_status(|it| it.obstacle.is_some()).await?;
    ensure!(
        status.summary.contains("are offline, in maintenance"),
        "{status:#?}"
    );
    Ok(())
}
