//! Inviting friends, choosing what they hold, and running out of space.

use super::{BUCKET, Home, MIB, NAMES, SMALL, content};
use crate::advice;
use anyhow::ensure;
use ullage_integration::cluster::EmulatedLink;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::{daemon, faults, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_vendor_becomes_a_friend_and_holds_only_covered_classes() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let admin = home.admin();
    for (flags, is_warned) in [(&[][..], true), (&["--off-site"], false)] {
        let output = admin.output(&[&["invite", "vendor", "--owner=carl"], flags].concat())?;
        ensure!(
            String::from_utf8_lossy(&output.stderr).contains("no second copy") == is_warned,
            "{output:?}"
        );
    }
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    home.store.wait_for_finding(0, "off_site_blocked").await?;
    let refused = admin.output(&["off-site", "check"])?;
    ensure!(
        String::from_utf8_lossy(&refused.stderr).contains("no complete off-site copy"),
        "{refused:?}"
    );

    home.invite(NAMES[0], "1GiB", &[]).await?;
    admin.run(&[
        "class",
        "set",
        "FILMS",
        "--data-shards=3",
        "--parity-shards=1",
        "--zones=1",
    ])?;
    admin.run(&["class", "update", "FILMS", "--off-site=false"])?;
    home.put("photo", MIB).await?;
    let document = home.store.nodes.directory().join("films.yaml");
    std::fs::write(&document, "buckets: [{name: films, storage_class: FILMS}]")?;
    admin.run(&["apply", &document.to_string_lossy()])?;
    home.s3()
        .put("films", "film", Body::Content(content("film", 2 * MIB)))
        .await?;
    admin.run(&["vendor", "set", NAMES[0], "--off-site"])?;
    home.wait_until_safe().await?;
    home.wait_for_status(|it| it.friends[0].stored_bytes < 2 * MIB)
        .await?;
    let output = admin.run(&["off-site", "check"])?;
    ensure!(
        output.contains(": 1 object (") && output.contains("omits 1 object"),
        "{output}"
    );
    let photo = format!("{BUCKET}/photo");
    let shown = admin.run(&["fat", "show", &photo])?;
    ensure!(shown.contains("off_site"), "{shown}");
    // A storage proof covers only the local copies, so it needs no friend.
    home.friends[0].daemon.freeze()?;
    let [proof, file] = ["proof.json", "photo"].map(|name| home.store.nodes.directory().join(name));
    std::fs::write(&proof, admin.run(&["fat", "proof", &photo])?)?;
    content("photo", MIB).write_file(&file)?;
    faults::run(daemon::ullage(&[])?.arg("verify").arg(proof).arg(file))?;
    home.friends[0].daemon.resume()?;

    admin.run(&["class", "update", "STANDARD", "--off-site=false", "--yes"])?;
    home.wait_for_status(|it| it.friends[0].stored_bytes == 0 && it.safe_until_ms.is_none())
        .await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    home.check("photo", MIB).await
}

#[tokio::test(flavor = "multi_thread")]
async fn object_that_enters_a_covered_class_is_sent_although_a_copy_shares_its_data() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let (admin, s3) = (home.admin(), home.s3());
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    // This class survives fewer losses than STANDARD, so it cannot take over a shared chunk.
    admin.run(&["class", "set", "GLACIER", "--copies=1", "--yes"])?;
    admin.run(&["class", "update", "STANDARD", "--off-site=false"])?;
    admin.run(&["class", "update", "GLACIER", "--off-site"])?;
    home.put("kept", MIB).await?;
    let source = format!("{BUCKET}/kept");
    let headers = [("x-amz-copy-source", source.as_str())];
    let copy = Request::object("PUT", BUCKET, "moved").headers(&headers);
    s3.send(&copy, Body::Empty).await?.expect(200)?;

    home.move_to_glacier("moved").await?;
    home.wait_for_status(|it| it.friends[0].stored_bytes > MIB)
        .await?;
    home.wait_until_safe().await?;
    admin.run(&["off-site", "check"])?;

    admin.run(&["class", "update", "GLACIER", "--off-site=false", "--yes"])?;
    home.wait_for_status(|it| it.friends[0].stored_bytes == 0).await?;
    home.check("kept", MIB).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_friend_keeps_the_announced_state_until_the_operator_abandons_it() -> anyhow::Result<()> {
    const LENGTH: u64 = 32 * MIB;
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    home.link = EmulatedLink::mbit(200, 200, 5);
    home.invite(NAMES[0], SMALL, &["--off-site"]).await?;
    let admin = home.admin();
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    admin.run(&["deletion-delay", "set", "--yes", "0"])?;
    home.put("a", LENGTH).await?;
    home.wait_until_safe().await?;
    // One write replaces the object, so no state in between can be announced.
    home.put("a", LENGTH + 4 * MIB).await?;
    let abandon = advice::paste(&admin, Code::OffSiteBlocked, commands::ABANDON_OFF_SITE, &[]).await?;
    let output = admin.run(&["off-site", "check", "--samples=1"])?;
    ensure!(output.contains("1 object (32"), "{output}");

    ensure!(!admin.output(&["off-site", "abandon"])?.status.success());
    abandon.run()?;
    home.wait_until_safe().await?;
    let output = admin.run(&["off-site", "check", "--samples=1"])?;
    ensure!(output.contains("1 object (36"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_friend_hands_over_its_part_and_a_lost_one_is_replaced() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let admin = home.admin();
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    home.put("photo", MIB).await?;
    home.wait_until_safe().await?;
    home.invite(NAMES[1], "1GiB", &["--off-site"]).await?;
    admin.run(&["vendor", "drain", NAMES[0]])?;
    home.wait_for_status(|it| it.friends[0].stored_bytes == 0 && it.friends[1].stored_bytes > MIB)
        .await?;
    home.wait_until_safe().await?;
    settle::until(settle::deadline(), async || {
        admin.run(&["vendor", "remove", NAMES[0]])
    })
    .await?;
    admin.run(&["off-site", "check"])?;

    home.friends[1].daemon.kill()?;
    admin.run(&["vendor", "remove", NAMES[1], "--force", "--yes"])?;
    let status = home.status().await?;
    ensure!(status.safe_until_ms.is_none(), "{status:#?}");
    home.invite("carl", "1GiB", &["--off-site"]).await?;
    home.wait_until_safe().await?;
    let output = admin.run(&["off-site", "check"])?;
    ensure!(output.contains("1 sample chunk"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn giving_up_the_only_friend_names_the_loss_and_needs_confirmation() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let admin = home.admin();
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    let token = advice::run(&admin, Code::OffSiteBlocked, commands::INVITE_FRIEND, &[NAMES[0]]).await?;
    home.join(NAMES[0], "1GiB", &token).await?;
    home.put("photo", MIB).await?;
    home.wait_until_safe().await?;
    home.friends[0].daemon.kill()?;
    home.wait_for_status(|it| !it.friends[0].online).await?;
    for command in [
        &["vendor", "remove", NAMES[0]][..],
        &["vendor", "remove", NAMES[0], "--force"],
        &["vendor", "revoke", NAMES[0]],
        &["vendor", "set", NAMES[0], "--off-site=false"],
    ] {
        let refused = admin.output(command)?;
        ensure!(
            !refused.status.success()
                && String::from_utf8_lossy(&refused.stderr).contains("is the only friend"),
            "{command:?}: {refused:?}"
        );
    }
    ensure!(home.status().await?.safe_until_ms.is_some());
    admin.run(&["vendor", "set", NAMES[0], "--off-site=false", "--yes"])?;
    ensure!(home.status().await?.friends.is_empty());
    Ok(())
}
