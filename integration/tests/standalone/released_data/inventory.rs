//! An inventory of everything that a store reports about its contents: each version with its data, each
//! setting, and each user with the requests that are denied to that user. It is taken from the release that
//! wrote the data, and from the releases that open it later.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use ullage_integration::admin_json::Admin;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::s3::{Request, Response, S3, elements};
use ullage_integration::standalone::Standalone;

/// The bucket settings, by the query parameter that requests them.
const SETTINGS: [&str; 9] = [
    "acl",
    "cors",
    "location",
    "ownershipControls",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "tagging",
    "versioning",
];
/// The headers that describe an object, in addition to those that start with one of [`HEADER_PREFIXES`].
const HEADERS: [&str; 13] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-type",
    "etag",
    "expires",
    "last-modified",
    "x-amz-delete-marker",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
    "x-amz-tagging-count",
];
const HEADER_PREFIXES: [&str; 2] = ["x-amz-meta-", "x-amz-checksum-"];
/// The attributes that are requested from GetObjectAttributes.
const ATTRIBUTES: &str = "ETag,Checksum,ObjectParts,StorageClass,ObjectSize";

/// A user whose keys the tests know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub access_key: String,
    pub secret_key: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The output of `ullage admin --json`, by command.
    pub admin: BTreeMap<String, Value>,
    pub buckets: BTreeMap<String, Bucket>,
    /// The status codes of requests by each user and by anonymous clients.
    pub access: BTreeMap<String, u16>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Bucket {
    /// The status code and document of each setting.
    pub settings: BTreeMap<String, String>,
    /// The current objects as a listing shows them: key, time, ETag, length and class.
    pub objects: Vec<[String; 5]>,
    pub versions: Vec<Version>,
    pub uploads: Vec<Upload>,
}

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Version {
    pub key: String,
    pub version: String,
    pub latest: bool,
    pub modified: String,
    /// The hash of the content, or `None` for a delete marker.
    pub sha256: Option<String>,
    pub headers: BTreeMap<String, String>,
    /// The status code and document of the tags, the ACL and the attributes.
    pub about: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub key: String,
    pub upload: String,
    pub initiated: String,
    /// The number, time, ETag and length of each part.
    pub parts: Vec<[String; 4]>,
}

impl Inventory {
    /// Queries the store for its complete inventory.
    pub async fn take(store: &Standalone, users: &[User]) -> anyhow::Result<Self> {
        let (s3, admin) = (store.s3()?, Admin::for_standalone(store)?);
        let mut all = Self::default();
        let policies = users.iter().map(|user| format!("user policy {}", user.name));
        let lists = ["class list", "user list", "key list", "bucket list", "fat list"];
        for command in lists.map(str::to_owned).into_iter().chain(policies) {
            let args: Vec<&str> = ["--json"].into_iter().chain(command.split(' ')).collect();
            let response = serde_json::from_str(&admin.run(&args)?)?;
            all.admin.insert(command, response);
        }
        let buckets = s3
            .send(&Request::list_buckets(), Body::Empty)
            .await?
            .expect(200)?;
        for name in elements(&buckets.body, "Name") {
            let bucket = Bucket::take(&s3, &name)
                .await
                .with_context(|| format!("take the inventory of bucket {name}"))?;
            all.record_access(store, users, &name, &bucket).await?;
            all.buckets.insert(name, bucket);
        }
        Ok(all)
    }

    /// Lists the bucket, reads its objects, and writes to one of them with a precondition that fails. Sends
    /// these requests as each user and anonymously.
    async fn record_access(
        &mut self,
        store: &Standalone,
        users: &[User],
        name: &str,
        bucket: &Bucket,
    ) -> anyhow::Result<()> {
        let if_absent = [("if-none-match", "*")];
        let mut requests = vec![Request::object("GET", name, "")];
        for [key, ..] in &bucket.objects {
            requests.push(Request::object("GET", name, key));
        }
        if let Some([key, ..]) = bucket.objects.first() {
            requests.push(Request::object("PUT", name, key).headers(&if_absent));
        }
        for user in users {
            let s3 = S3::new(
                store.s3_address(),
                Credentials {
                    access_key: user.access_key.clone(),
                    secret_key: user.secret_key.clone(),
                },
            );
            for request in &requests {
                let status = s3.send(request, Body::Empty).await?.status();
                self.access.insert(access_entry(&user.name, request), status);
            }
        }
        let anonymous = store.s3()?;
        for request in &requests {
            let mut connection = Connection::open(store.s3_address()).await?;
            let head = anonymous.anonymous_head_bytes(request, 0);
            connection.send(head, Body::Empty).await?;
            let status = connection.read_head(false).await?.status;
            self.access.insert(access_entry("(nobody)", request), status);
        }
        Ok(())
    }

    /// Returns the differences between `self` and `other`. The output of `ullage admin` may have additional
    /// fields in `other`.
    pub fn differences(&self, other: &Self) -> anyhow::Result<Vec<String>> {
        let mut found = Vec::new();
        compare(
            "",
            &serde_json::to_value(self)?,
            &serde_json::to_value(other)?,
            &mut found,
        );
        Ok(found)
    }

    /// Returns an error unless `other` matches this inventory.
    pub fn assert_matches(&self, other: &Self, when: &str) -> anyhow::Result<()> {
        let found = self.differences(other)?;
        ensure!(
            found.is_empty(),
            "{when}, {} entries differ:\n{}",
            found.len(),
            found.join("\n")
        );
        Ok(())
    }

    /// Returns a copy without the keys under `prefix`, and without the command output that covers all keys.
    pub fn without(&self, prefix: &str) -> Self {
        let mut filtered = self.clone();
        for command in ["bucket list", "fat list"] {
            filtered.admin.remove(command);
        }
        filtered
            .access
            .retain(|access_entry, _| !access_entry.contains(&format!("/{prefix}")));
        for bucket in filtered.buckets.values_mut() {
            bucket.objects.retain(|[key, ..]| !key.starts_with(prefix));
            bucket.versions.retain(|version| !version.key.starts_with(prefix));
            bucket.uploads.retain(|upload| !upload.key.starts_with(prefix));
        }
        filtered
    }
}

fn access_entry(who: &str, request: &Request<'_>) -> String {
    format!("{who} {} /{}/{}", request.method, request.bucket, request.key)
}

impl Bucket {
    pub async fn take(s3: &S3, name: &str) -> anyhow::Result<Self> {
        let mut bucket = Self::default();
        for setting in SETTINGS {
            let query = [(setting, "")];
            let response = s3
                .send(&Request::object("GET", name, "").query(&query), Body::Empty)
                .await?;
            bucket.settings.insert(setting.to_owned(), summarize(&response));
        }
        let listing = ["Key", "LastModified", "ETag", "Size", "StorageClass"];
        bucket.objects = rows(
            s3,
            &Request::object("GET", name, ""),
            &[("list-type", "2")],
            listing,
        )
        .await?;
        let listing = ["Key", "VersionId", "IsLatest", "LastModified"];
        let versions = rows(
            s3,
            &Request::object("GET", name, ""),
            &[("versions", "")],
            listing,
        )
        .await?;
        for [key, version, latest, modified] in versions {
            let version = Version::take(s3, name, key, version, latest == "true", modified).await?;
            bucket.versions.push(version);
        }
        let listing = ["Key", "UploadId", "Initiated"];
        let uploads = rows(s3, &Request::object("GET", name, ""), &[("uploads", "")], listing).await?;
        for [key, upload, initiated] in uploads {
            let listing = ["PartNumber", "LastModified", "ETag", "Size"];
            let request = Request::object("GET", name, &key);
            let parts = rows(s3, &request, &[("uploadId", &upload)], listing).await?;
            bucket.uploads.push(Upload {
                key,
                upload,
                initiated,
                parts,
            });
        }
        Ok(bucket)
    }
}

impl Version {
    async fn take(
        s3: &S3,
        bucket: &str,
        key: String,
        version: String,
        latest: bool,
        modified: String,
    ) -> anyhow::Result<Self> {
        let query = [("versionId", version.as_str())];
        let headers = [("x-amz-checksum-mode", "ENABLED")];
        let request = Request::object("GET", bucket, &key)
            .query(&query)
            .headers(&headers);
        let response = s3.send(&request, Body::Empty).await?;
        let is_marker = response.head.header("x-amz-delete-marker").is_some();
        ensure!(
            response.status() == if is_marker { 405 } else { 200 },
            "{key:?} {version}: {}",
            summarize(&response)
        );
        let relevant = response.head.headers().filter(|(name, _)| {
            let describes_error = is_marker && name.starts_with("content-");
            !describes_error
                && (HEADERS.contains(name) || HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
        });
        let headers = relevant
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let mut about = BTreeMap::new();
        if !is_marker {
            for parameter in ["acl", "attributes", "tagging"] {
                let query = [(parameter, ""), ("versionId", version.as_str())];
                let attribute_headers = [("x-amz-object-attributes", ATTRIBUTES)];
                let headers = if parameter == "attributes" {
                    &attribute_headers[..]
                } else {
                    &[]
                };
                let request = Request::object("GET", bucket, &key)
                    .query(&query)
                    .headers(headers);
                let response = s3.send(&request, Body::Empty).await?;
                about.insert(parameter.to_owned(), summarize(&response));
            }
        }
        Ok(Self {
            sha256: (!is_marker).then(|| hex::encode(Sha256::digest(&response.body))),
            key,
            version,
            latest,
            modified,
            headers,
            about,
        })
    }
}

/// Returns the status code, followed by the document or the error code.
fn summarize(response: &Response) -> String {
    let status = response.status();
    match response.element("Code").filter(|_| status >= 300) {
        Some(code) => format!("{status} {code}"),
        None => format!("{status} {}", response.text()),
    }
}

/// Returns the text of the elements `names` for each entry of a listing, which must fit on one page.
async fn rows<const N: usize>(
    s3: &S3,
    request: &Request<'_>,
    query: &[(&str, &str)],
    names: [&str; N],
) -> anyhow::Result<Vec<[String; N]>> {
    // A listing of parts contains no keys that would need URL encoding.
    let mut query = query.to_vec();
    if request.key.is_empty() {
        query.push(("encoding-type", "url"));
    }
    let response = s3
        .send(&request.clone().query(&query), Body::Empty)
        .await?
        .expect(200)?;
    ensure!(
        response.element("IsTruncated").as_deref() == Some("false"),
        "the listing has more than one page: {query:?}"
    );
    let mut columns = names.map(|name| elements(&response.body, name));
    let count = columns[0].len();
    ensure!(
        columns.iter().all(|column| column.len() == count),
        "{}",
        response.text()
    );
    if names[0] == "Key" {
        for key in &mut columns[0] {
            let spaced = key.replace('+', " ");
            *key = percent_encoding::percent_decode_str(&spaced)
                .decode_utf8()?
                .into_owned();
        }
    }
    let row = |index: usize| columns.each_ref().map(|column| column[index].clone());
    Ok((0..count).map(row).collect())
}

fn compare(path: &str, expected: &Value, found: &Value, differences: &mut Vec<String>) {
    match (expected, found) {
        (Value::Object(expected), Value::Object(found)) => {
            for (name, value) in expected {
                let path = format!("{path}/{name}");
                match found.get(name) {
                    Some(found) => compare(&path, value, found, differences),
                    None => differences.push(format!("{path} is missing: {value}")),
                }
            }
            let added = found.iter().filter(|(name, _)| !expected.contains_key(*name));
            if !path.starts_with("/admin/") {
                differences.extend(added.map(|(name, value)| format!("{path}/{name} is new: {value}")));
            }
        }
        (Value::Array(expected), Value::Array(found)) if expected.len() == found.len() => {
            for (index, (expected, found)) in expected.iter().zip(found).enumerate() {
                compare(&format!("{path}/{index}"), expected, found, differences);
            }
        }
        _ if expected == found => {}
        _ => differences.push(format!("{path} was {expected} and is now {found}")),
    }
}
