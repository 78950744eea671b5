//! Generates the data that later releases must be able to open. `integration/scripts/golden-data.sh` runs
//! this with the binary of a release. Much of the data is stored in tables and in a snapshot. The rest is
//! only in the log, because the store is killed at the end.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use sha2::{Digest as _, Sha256};
use ullage_integration::admin_json::Admin;
use ullage_integration::friend::Friend;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3, content_md5};
use ullage_integration::standalone::Standalone;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{faults, layout, settle};
use ullage_model::levels::{ERASURE_LEVEL, FEATURES_LEVEL};

use super::inventory::{Inventory, User};
use super::{
    CompletedUpload, Golden, SET_CODED_CLASS, content, exercise_features, friends, node, options, run_upgrade,
};

/// The environment variable that names the output directory for the data and its inventory. The script
/// creates the directory.
const OUT: &str = "ULLAGE_TEST_GOLDEN_OUT";
const MIB: u64 = 1 << 20;
/// The smallest capacity that a store works with, because a device keeps two segments of 64 MiB in reserve.
const DEVICE_BYTES: u64 = 256 * MIB;
/// The standard check input. `CHECKSUMS` lists its CRC-32, CRC-32C, CRC-64/NVME, SHA-1 and SHA-256, as
/// published in checksum catalogues.
const CHECK_INPUT: &[u8] = b"123456789";
const CHECKSUMS: [(&str, &str); 5] = [
    ("crc32", "cbf43926"),
    ("crc32c", "e3069283"),
    ("crc64nvme", "ae8b14860a799888"),
    ("sha1", "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
    (
        "sha256",
        "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
    ),
];
/// The maximum number of policies to store while waiting for the log to trigger a snapshot.
const POLICIES_MAX: usize = 10_000;
/// The maximum size of a bucket policy.
const POLICY_BYTES: usize = 20 << 10;

struct DataGenerator {
    s3: S3,
    admin: Admin,
    out: PathBuf,
}

impl DataGenerator {
    async fn send(
        &self,
        method: &str,
        (bucket, key): (&str, &str),
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: Body<'_>,
    ) -> anyhow::Result<Response> {
        let request = Request::object(method, bucket, key).query(query).headers(headers);
        let response = self.s3.send(&request, body).await?;
        ensure!(
            (200..300).contains(&response.status()),
            "{method} /{bucket}/{key} {query:?}: {} {}",
            response.status(),
            response.text()
        );
        Ok(response)
    }

    async fn put(
        &self,
        bucket: &str,
        key: &str,
        length: u64,
        headers: &[(&str, &str)],
    ) -> anyhow::Result<Response> {
        let body = Body::Content(content(key, length));
        self.send("PUT", (bucket, key), &[], headers, body).await
    }

    async fn copy(&self, from: &str, to: (&str, &str)) -> anyhow::Result<()> {
        let headers = [("x-amz-copy-source", from)];
        self.send("PUT", to, &[], &headers, Body::Empty).await?;
        Ok(())
    }

    /// Sends a document: the settings of a bucket or an object, or a list of objects to delete.
    async fn set(&self, target: (&str, &str), query: &[(&str, &str)], document: &str) -> anyhow::Result<()> {
        let method = if query == [("delete", "")] { "POST" } else { "PUT" };
        let md5 = content_md5(document.as_bytes());
        let headers = [("content-md5", md5.as_str())];
        let body = Body::Bytes(document.as_bytes());
        self.send(method, target, query, &headers, body).await?;
        Ok(())
    }

    async fn versioning(&self, bucket: &str, status: &str) -> anyhow::Result<()> {
        let document =
            format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        self.set((bucket, ""), &[("versioning", "")], &document).await
    }

    /// Creates one user for each built-in policy, and one with a custom policy document.
    fn users(&self) -> anyhow::Result<Vec<User>> {
        let file = self.out.join("policy.json");
        std::fs::write(
            &file,
            r#"{"Version": "2012-10-17", "Statement": [
                {"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": "arn:aws:s3:::*"},
                {"Effect": "Deny", "Action": "s3:*", "Resource": ["arn:aws:s3:::rules", "arn:aws:s3:::rules/*"]}]}"#,
        )?;
        let document = file.to_str().context("the path is not valid UTF-8")?;
        let policies = [
            ("ann", "readwrite"),
            ("bob", "readonly"),
            ("cid", "none"),
            ("dan", document),
        ];
        let mut users = Vec::new();
        for (name, policy) in policies {
            let user = User {
                name: name.to_owned(),
                access_key: format!("GOLDEN{}", name.to_uppercase()),
                secret_key: format!("secret of {name}"),
            };
            let keys = ["--access-key", &user.access_key, "--secret-key", &user.secret_key];
            let command = [&["user", "create", name, "--policy", policy], &keys[..]].concat();
            self.admin.run(&command)?;
            users.push(user);
        }
        Ok(users)
    }

    /// Creates objects with various lengths, keys, headers, tags, ACLs and checksums, in a bucket that was
    /// never versioned.
    async fn plain(&self) -> anyhow::Result<()> {
        self.s3.create_bucket("plain").await?;
        // These lengths cover data stored in the version's row, inline in the FAT, and on vendors.
        for length in [0, 1, 512, 513, 4096, 4097, 32_768, 40_000] {
            self.put("plain", &format!("lengths/{length}"), length, &[])
                .await?;
        }
        let long = "k".repeat(1024);
        let odd = [
            "..",
            "a//b/",
            "a b+c",
            "100%25%",
            "ü/日本/🦀",
            "<&\"'>",
            "?x=y#z",
            "\u{1}\n",
            &long,
        ];
        for key in odd {
            self.s3.put("plain", key, Body::Bytes(key.as_bytes())).await?;
        }
        let headers = [
            ("cache-control", "max-age=5, no-transform"),
            (
                "content-disposition",
                "attachment; filename=\"a b.txt\"; filename*=UTF-8''%C3%BC",
            ),
            ("content-encoding", "x-odd, gzip"),
            ("content-language", "de-CH, en"),
            ("content-type", "text/x-odd; charset=\"utf-8\"; a=b"),
            ("expires", "Thu, 01 Dec 1994 16:00:00 GMT"),
            ("x-amz-acl", "public-read"),
            ("x-amz-meta-empty", ""),
            (
                "x-amz-meta-odd_name.1",
                "=?UTF-8?B?w7w=?= \"quoted\", and a comma",
            ),
            ("x-amz-tagging", "colour=dark%20red&empty="),
        ];
        self.put("plain", "headers/in-the-fat", 100, &headers).await?;
        self.put("plain", "headers/at-vendors", 5000, &headers).await?;
        for (algorithm, value) in CHECKSUMS {
            let name = format!("x-amz-checksum-{algorithm}");
            let value = BASE64_STANDARD.encode(hex::decode(value)?);
            let target = ("plain", format!("checksums/{algorithm}"));
            let headers = [(name.as_str(), value.as_str())];
            self.send(
                "PUT",
                (target.0, &target.1),
                &[],
                &headers,
                Body::Bytes(CHECK_INPUT),
            )
            .await?;
        }
        for name in ["fat", "vendors"] {
            let length = if name == "fat" { 700 } else { 6000 };
            self.put("plain", &format!("today/{name}"), length, &[]).await?;
        }
        Ok(())
    }

    /// Creates noncurrent versions and delete markers, with the `null` version both older than them and
    /// between them.
    async fn versions(&self) -> anyhow::Result<()> {
        self.s3.create_bucket("versions").await?;
        for key in ["null-behind", "null-replaced", "null-alone", "today/versions"] {
            self.put("versions", key, 300, &[]).await?;
        }
        self.versioning("versions", "Enabled").await?;
        let mut version_ids = Vec::new();
        for length in [200, 5200, 5300] {
            for key in ["null-behind", "null-replaced", "marked", "today/versions"] {
                let response = self
                    .put("versions", key, length, &[("x-amz-tagging", "at=first")])
                    .await?;
                let version = response
                    .head
                    .header("x-amz-version-id")
                    .context("the response has no version ID")?
                    .to_owned();
                version_ids.push((key, version));
            }
        }
        let (key, version) = &version_ids[0];
        let tags =
            "<Tagging><TagSet><Tag><Key>of</Key><Value>an old version</Value></Tag></TagSet></Tagging>";
        let query = [("tagging", ""), ("versionId", version.as_str())];
        self.set(("versions", key), &query, tags).await?;
        self.s3.delete("versions", "marked").await?;
        self.versioning("versions", "Suspended").await?;
        self.put("versions", "null-replaced", 5400, &[]).await?;
        self.put("versions", "null-marked", 100, &[]).await?;
        self.s3.delete("versions", "null-marked").await?;
        self.versioning("versions", "Enabled").await?;
        self.put("versions", "null-replaced", 5, &[]).await?;
        self.put("versions", "null-marked", 6, &[]).await?;
        Ok(())
    }

    /// Configures every bucket setting.
    async fn settings(&self) -> anyhow::Result<()> {
        let owned = [
            ("x-amz-acl", "public-read"),
            ("x-amz-object-ownership", "BucketOwnerPreferred"),
        ];
        self.send("PUT", ("listed", ""), &[], &owned, Body::Empty).await?;
        self.put("listed", "read-by-all", 10, &[("x-amz-acl", "public-read")])
            .await?;
        self.put(
            "listed",
            "read-by-users",
            11,
            &[("x-amz-acl", "authenticated-read")],
        )
        .await?;

        self.s3.create_bucket("rules").await?;
        self.put("rules", "open/object", 12, &[]).await?;
        let cors = "<CORSConfiguration><CORSRule><ID>one &amp; only</ID><AllowedOrigin>https://*.example.org</AllowedOrigin>\
            <AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader>\
            <ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>600</MaxAgeSeconds></CORSRule></CORSConfiguration>";
        self.set(("rules", ""), &[("cors", "")], cors).await?;
        let tags = "<Tagging><TagSet><Tag><Key>cost centre</Key><Value>ü=1</Value></Tag>\
            <Tag><Key>empty</Key><Value></Value></Tag></TagSet></Tagging>";
        self.set(("rules", ""), &[("tagging", "")], tags).await?;
        let enforced = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
        self.set(("rules", ""), &[("ownershipControls", "")], enforced)
            .await?;
        self.set(("rules", ""), &[("policy", "")], &policy("")).await?;
        let block = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>\
            <IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
        self.set(("rules", ""), &[("publicAccessBlock", "")], block)
            .await?;
        self.admin
            .run(&["bucket", "quota", "rules", "--bytes", "1MiB", "--objects", "9"])?;
        Ok(())
    }

    /// Stores long policies, which compress well, until the log is long enough to trigger a snapshot.
    async fn snapshot(&self, data: &Path) -> anyhow::Result<()> {
        let pointer = layout::metad(data).join("state/pointer");
        let long = policy(&" ".repeat(POLICY_BYTES - policy("").len()));
        for _ in 0..POLICIES_MAX {
            self.set(("rules", ""), &[("policy", "")], &long).await?;
            if !std::fs::read_to_string(&pointer)?.contains("snapshot none") {
                return self.set(("rules", ""), &[("policy", "")], &policy("")).await;
            }
        }
        bail!("no snapshot after {POLICIES_MAX} policies")
    }

    /// Creates classes, and objects with several chunks and pieces.
    async fn classes(&self) -> anyhow::Result<()> {
        self.admin
            .run(&["class", "set", "CHUNKS", "--copies", "1", "--chunk", "1048576"])?;
        self.admin.run(&[
            "class", "set", "PIECES", "--copies", "1", "--zones", "1", "--pieces", "2",
        ])?;
        self.s3.create_bucket("classes").await?;
        self.put(
            "classes",
            "chunks",
            MIB + 5000,
            &[("x-amz-storage-class", "CHUNKS")],
        )
        .await?;
        self.put("classes", "pieces", 33_000, &[("x-amz-storage-class", "PIECES")])
            .await?;
        Ok(())
    }

    /// Creates rows of format level 7: a stripe, a chunk that is too short for one, and limits for tenants.
    async fn shards_and_limits(&self) -> anyhow::Result<()> {
        self.admin.run(&SET_CODED_CLASS)?;
        for (key, length) in [("shards", 140_000), ("too-short-for-shards", 5000)] {
            self.put("classes", key, length, &[("x-amz-storage-class", "CODED")])
                .await?;
        }
        let stripe = self.admin.fat_show("classes", "shards")?;
        ensure!(
            stripe.chunks[0].copies.iter().all(|it| it.shard.is_some()),
            "{stripe:?}"
        );
        self.admin
            .run(&["account", "quota", "winery", "--bytes", "1GiB"])?;
        self.admin.run(&["reserve", "limit", "1MiB", "--user", "ann"])?;
        Ok(())
    }

    /// Creates multipart objects and copies that share their data.
    async fn parts_and_copies(&self) -> anyhow::Result<CompletedUpload> {
        self.s3.create_bucket("parts").await?;
        let headers = [
            ("x-amz-checksum-algorithm", "SHA256"),
            ("x-amz-checksum-type", "COMPOSITE"),
            ("x-amz-meta-made", "of parts"),
        ];
        let target = ("parts", "composite");
        let created = self
            .send("POST", target, &[("uploads", "")], &headers, Body::Empty)
            .await?;
        let upload = created.element("UploadId").context("no UploadId")?;
        let part = content("composite", 7000);
        let sum = BASE64_STANDARD.encode(Sha256::digest(part.to_vec()));
        let query = [("partNumber", "1"), ("uploadId", upload.as_str())];
        let headers = [("x-amz-checksum-sha256", sum.as_str())];
        let sent = self
            .send("PUT", target, &query, &headers, Body::Content(part))
            .await?;
        let body = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag>\
             <ChecksumSHA256>{sum}</ChecksumSHA256></Part></CompleteMultipartUpload>",
            sent.etag()
        );
        let query = [("uploadId", upload.as_str())];
        let completed = self
            .send("POST", target, &query, &[], Body::Bytes(body.as_bytes()))
            .await?;
        let repeated = CompletedUpload {
            key: target.1.to_owned(),
            etag: completed.element("ETag").context("no ETag")?,
            upload,
            body,
        };

        // Create copies by reference, one of which outlives its source, and a part that is a range of another
        // object.
        self.copy("parts/composite", ("parts", "copy-of-parts")).await?;
        self.copy("plain/lengths/40000", ("parts", "copy")).await?;
        self.put("parts", "source", 8000, &[]).await?;
        self.copy("parts/source", ("parts", "copy-alone")).await?;
        let upload = self.s3.create_upload("parts", "copied-part").await?;
        let query = [("partNumber", "1"), ("uploadId", upload.as_str())];
        let headers = [
            ("x-amz-copy-source", "parts/source"),
            ("x-amz-copy-source-range", "bytes=1000-6999"),
        ];
        let copied = self
            .send("PUT", ("parts", "copied-part"), &query, &headers, Body::Empty)
            .await?;
        let part = copied
            .element("ETag")
            .context("no ETag")?
            .trim_matches('"')
            .to_owned();
        self.s3
            .complete_upload("parts", "copied-part", &upload, &[part])
            .await?;
        self.s3.delete("parts", "source").await?;
        Ok(repeated)
    }

    /// Starts uploads for a later release to complete, either as they are or with a new part ahead of the
    /// existing ones.
    async fn open_uploads(&self) -> anyhow::Result<()> {
        for (key, number) in [
            ("today/whole", 1),
            ("today/half", 2),
            ("today/aborted", 3),
            ("open", 4),
        ] {
            let upload = self.s3.create_upload("parts", key).await?;
            self.s3
                .put_part("parts", key, &upload, number, content(key, 9000))
                .await?;
            // This replaces the part that was just uploaded.
            self.s3
                .put_part("parts", key, &upload, number, content(key, 9100))
                .await?;
        }
        Ok(())
    }

    /// Stores objects on vendors and inline, some with shared data, and deletes them just before the store is
    /// killed.
    async fn create_and_delete_objects(&self) -> anyhow::Result<()> {
        let mut list = String::from("<Delete><Quiet>true</Quiet>");
        for index in 0..8 {
            let key = format!("{index}");
            self.put("doomed", &key, 3000 + 500 * index, &[]).await?;
            let copy = format!("copy-of-{key}");
            self.copy(&format!("doomed/{key}"), ("doomed", &copy)).await?;
            list.push_str(&format!(
                "<Object><Key>{key}</Key></Object><Object><Key>{copy}</Key></Object>"
            ));
        }
        list.push_str("</Delete>");
        // The data of this rejected upload is on vendors, but no object refers to it.
        let wrong = [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
        let rejected = Request::object("PUT", "doomed", "refused").headers(&wrong);
        let body = Body::Content(content("refused", 5500));
        self.s3.send(&rejected, body).await?.expect(400)?;
        self.set(("doomed", ""), &[("delete", "")], &list).await
    }
}

/// Returns a policy that allows reads under a prefix, with the padding `end` appended.
fn policy(end: &str) -> String {
    format!(
        r#"{{"Version": "2012-10-17", "Id": "golden", "Statement": [{{"Sid": "a", "Effect": "Allow",
        "Principal": {{"AWS": "arn:aws:iam::000000000000:user/cid"}}, "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::rules/open/*", "Condition": {{"StringLike": {{"aws:username": "c*"}}}}}}]}}{end}"#
    )
}

/// Rotates the KEK, and leaves only the new key in the file.
async fn restart_and_rotate_kek(store: &mut Standalone) -> anyhow::Result<()> {
    let file = layout::kek(store.data());
    let (old, new) = (
        std::fs::read_to_string(&file)?,
        hex::encode(rand::random::<[u8; 32]>()),
    );
    std::fs::write(&file, format!("{old}\n{new}"))?;
    store.restart().await?;
    Admin::for_standalone(store)?.run(&["kek", "rotate"])?;
    Ok(std::fs::write(&file, new)?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "generates the data of a release; run by integration/scripts/golden-data.sh"]
async fn make() -> anyhow::Result<()> {
    let out = output_directory()?;
    let data = out.join("data");
    let mut options = options(&data);
    options.device_capacity = Some(DEVICE_BYTES);
    let mut store = Standalone::start(options).await?;
    let mut generator = DataGenerator {
        s3: store.s3()?,
        admin: Admin::for_standalone(&store)?,
        out: out.clone(),
    };
    let users = generator.users()?;
    generator.plain().await?;
    generator.versions().await?;
    generator.settings().await?;
    generator.snapshot(&data).await?;
    // The release that predates the `upgrade` command supports only level 1.
    let format_level = run_upgrade(&generator.admin, "status").map_or(1, |upgrade| upgrade.format_level);
    exercise_features(&store, format_level, "write").await?;
    store.stop().await?;
    if format_level >= FEATURES_LEVEL {
        restart_and_rotate_kek(&mut store).await?;
    } else {
        store.restart().await?;
    }
    // The connections to the previous process are dead.
    generator.s3 = store.s3()?;
    generator.classes().await?;
    if format_level >= ERASURE_LEVEL {
        generator.shards_and_limits().await?;
    }
    let repeated = generator.parts_and_copies().await?;
    generator.open_uploads().await?;
    generator.s3.create_bucket("doomed").await?;
    let inventory = Inventory::take(&store, &users).await?;
    ensure!(generator.admin.status()?.leases > 0, "no lease is open");
    generator.create_and_delete_objects().await?;
    store.kill()?;
    let golden = Golden {
        format_level,
        users,
        repeated,
        inventory,
    };
    std::fs::write(out.join("inventory.json"), serde_json::to_string_pretty(&golden)?)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "generates the data of a release; run by integration/scripts/golden-data.sh"]
async fn make_node() -> anyhow::Result<()> {
    let out = output_directory()?;
    let mut store = node::plan()?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let mut generator = DataGenerator {
        s3: store.s3(0),
        admin: store.admin(0),
        out: out.clone(),
    };
    generator.users()?;
    generator.versions().await?;
    store.stop(0).await?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    generator.s3 = store.s3(0);
    generator.settings().await?;
    generator.s3.create_bucket("shards").await?;
    for (key, length) in [
        ("inline", 100),
        ("copies", 9000),
        ("retained", 9000),
        ("large", node::LARGE_BYTES),
    ] {
        generator.put("shards", key, length, &[]).await?;
    }
    generator.s3.delete("shards", "retained").await?;
    let inventory = node::take_inventory(&generator.s3).await?;
    wait_for_backup(&generator.admin)?;
    generator.admin.wait_until_healthy(settle::deadline()).await?;
    store.kill(0)?;
    copy_into(&out.join("node"), node::files(&store))?;
    std::fs::write(
        out.join(node::INVENTORY),
        serde_json::to_string_pretty(&inventory)?,
    )?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "generates the data of a release; run by integration/scripts/golden-data.sh"]
async fn make_friends() -> anyhow::Result<()> {
    let out = output_directory()?;
    let mut store = node::plan()?;
    store.start().await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    admin.wait_until_healthy(settle::deadline()).await?;
    let mut agents = Vec::new();
    for (name, host) in friends::FRIENDS {
        let token = admin.run(&["invite", "vendor", "--owner", name, "--off-site"])?;
        agents.push(Friend::join(name, store.nodes.ip(host), token.trim(), &["--capacity", "1GiB"]).await?);
    }
    admin.run(&["class", "set", friends::HOME_CLASS, "--copies", "2"])?;
    admin.run(&["class", "update", friends::HOME_CLASS, "--off-site=false"])?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    s3.create_bucket(friends::BUCKET).await?;
    for (key, length) in friends::objects().chain([("deleted".to_owned(), 9000)]) {
        s3.put(friends::BUCKET, &key, Body::Content(content(&key, length)))
            .await?;
    }
    s3.delete(friends::BUCKET, "deleted").await?;
    let status = friends::wait_until_off_site(&admin).await?;
    ensure!(
        status.friends.iter().all(|friend| friend.stored_bytes > 0),
        "{status:#?}"
    );
    wait_for_backup(&admin)?;
    store.kill(0)?;
    let mut files = node::files(&store);
    for agent in &mut agents {
        agent.daemon.kill()?;
        files.push((agent.daemon.name().to_owned(), agent.disk.clone()));
    }
    copy_into(&out.join(friends::ARCHIVE), files)
}

fn copy_into(directory: &Path, files: Vec<(String, PathBuf)>) -> anyhow::Result<()> {
    std::fs::create_dir(directory)?;
    for (name, path) in files {
        faults::run(
            Command::new("cp")
                .args(["-a", "--sparse=always"])
                .arg(path)
                .arg(directory.join(name)),
        )?;
    }
    Ok(())
}

fn output_directory() -> anyhow::Result<PathBuf> {
    let directory = std::env::var_os(OUT).with_context(|| format!("{OUT} must name the output directory"))?;
    Ok(directory.into())
}
