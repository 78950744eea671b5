//! Which classes the copy covers, and what becomes of the copies of objects that leave them.

use super::{BUCKET, Home, MIB, NAMES, SMALL, STANDSTILL, content};
use anyhow::ensure;
use ullage_integration::cluster::EmulatedLink;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, content_md5};
use ullage_integration::settle;

impl Home {
    /// Starts with one friend on a fast link. The copy is on, and `GLACIER` has opted out before.
    async fn start_without_glacier(capacity: &str) -> anyhow::Result<Option<Self>> {
        let Some(mut home) = Self::start_alone(&[]).await? else {
            return Ok(None);
        };
        home.link = EmulatedLink::mbit(200, 200, 5);
        home.invite(NAMES[0], capacity, &["--off-site"]).await?;
        let admin = home.admin();
        admin.run(&["class", "set", "GLACIER", "--copies=2"])?;
        admin.run(&["class", "update", "GLACIER", "--off-site=false"])?;
        admin.run(&["class", "update", "STANDARD", "--off-site"])?;
        Ok(Some(home))
    }

    /// Has a lifecycle rule move the object `key` to `GLACIER`, and waits for that.
    pub(super) async fn move_to_glacier(&self, key: &str) -> anyhow::Result<()> {
        let rules = format!(
            "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>{key}</Prefix></Filter><Transition>\
             <Date>2020-01-01T00:00:00Z</Date><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>"
        );
        let (s3, md5) = (self.s3(), content_md5(rules.as_bytes()));
        let (query, headers) = ([("lifecycle", "")], [("content-md5", md5.as_str())]);
        let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
        s3.send(&request, Body::Bytes(rules.as_bytes()))
            .await?
            .expect(200)?;
        settle::until(settle::deadline(), async || {
            let response = s3
                .send(&Request::object("HEAD", BUCKET, key), Body::Empty)
                .await?;
            ensure!(response.head.header("x-amz-storage-class") == Some("GLACIER"));
            Ok(())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_class_is_off_site_until_it_opts_out_and_is_then_counted() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let (admin, s3) = (home.admin(), home.s3());
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    admin.run(&["class", "set", "EARLY", "--copies=2"])?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    admin.run(&["class", "set", "LATE", "--copies=2"])?;
    for (class, length) in [("EARLY", MIB), ("LATE", 2 * MIB)] {
        let headers = [("x-amz-storage-class", class)];
        let request = Request::object("PUT", BUCKET, class).headers(&headers);
        s3.send(&request, Body::Content(content(class, length)))
            .await?
            .expect(200)?;
    }
    let status = home.wait_until_safe().await?;
    let output = admin.run(&["off-site", "check"])?;
    ensure!(
        output.contains(": 2 objects (") && !output.contains("omits"),
        "{output}"
    );
    ensure!(!status.summary.contains("except"), "{status:#?}");

    let refused = admin.output(&["class", "update", "LATE", "--off-site=false"])?;
    ensure!(
        !refused.status.success()
            && String::from_utf8_lossy(&refused.stderr).contains("copies of class LATE"),
        "{refused:?}"
    );
    ensure!(home.status().await?.at_home.classes.is_empty());
    admin.run(&["class", "update", "LATE", "--off-site=false", "--yes"])?;
    // Replacing the rule keeps the choice.
    admin.run(&["class", "set", "LATE", "--copies=2", "--chunk=8MiB"])?;
    home.wait_until_safe().await?;
    for command in [&["status"][..], &["status", "--all"], &["off-site", "status"]] {
        let output = admin.run(command)?;
        ensure!(output.contains("except 2.0 MiB in class LATE"), "{output}");
    }

    s3.delete(BUCKET, "LATE").await?;
    let status = home.wait_for_status(|it| it.at_home.bytes == Some(0)).await?;
    ensure!(!status.summary.contains("except"), "{status:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn transition_keeps_the_copy_until_the_announced_time_has_passed_it() -> anyhow::Result<()> {
    let Some(home) = Home::start_without_glacier("1GiB").await? else {
        return Ok(());
    };
    let admin = home.admin();
    admin.run(&["deletion-delay", "set", "--yes", "0"])?;
    home.put("moved", MIB).await?;
    home.wait_until_safe().await?;
    // The first chunk uses up the rate limit's burst, and the second stops the announced time.
    home.limit(STANDSTILL)?;
    home.put("burst", 100_000).await?;
    home.wait_until_safe().await?;
    home.put("waiting", 100_000).await?;
    home.move_to_glacier("moved").await?;
    let output = admin.run(&["off-site", "check"])?;
    ensure!(
        output.contains(": 2 objects (") && !output.contains("omits"),
        "{output}"
    );

    home.limit("none")?;
    home.wait_for_status(|it| it.friends[0].stored_bytes < MIB && it.at_home.bytes == Some(MIB))
        .await?;
    home.check("moved", MIB).await
}

#[tokio::test(flavor = "multi_thread")]
async fn transition_keeps_the_copy_for_the_deletion_delay_unless_the_friend_is_full() -> anyhow::Result<()> {
    const LENGTH: u64 = 32 * MIB;
    let Some(home) = Home::start_without_glacier(SMALL).await? else {
        return Ok(());
    };
    home.put("moved", LENGTH).await?;
    home.wait_until_safe().await?;
    home.move_to_glacier("moved").await?;
    // A second round gives the leader time to delete the copy, if it would.
    for key in ["first", "second"] {
        home.put(key, 100).await?;
        home.wait_until_safe().await?;
    }
    let output = home.admin().run(&["off-site", "check", "--samples=1"])?;
    ensure!(output.contains(": 3 objects (32"), "{output}");

    home.put("new", LENGTH + 4 * MIB).await?;
    let status = home.wait_until_safe().await?;
    ensure!(status.at_home.bytes == Some(LENGTH), "{status:#?}");
    Ok(())
}
