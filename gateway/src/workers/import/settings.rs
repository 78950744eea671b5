//! Copies a bucket's settings through this gateway's own S3 handlers.
//!
//! Two stores spell the same setting differently, so their documents cannot be compared. The import instead records a
//! digest of each document that it has copied. Nothing else can change the bucket, so the setting is current as long
//! as the source returns the same document. A setting that the import did not copy is left as the operator set it.

use super::failure::{Failure, Result};
use super::job::Job;
use super::page::is_amazon;
use super::{acl, copy, policy};
use bytes::Bytes;
use http::Method;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::namespace::import::{ImportCommand, ImportedBucket, JobState, ReportEntry};
use ullage_model::namespace::outbox::ConfigurationKind;
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{BucketDocumentKind, CannedAcl, Versioning};
use ullage_s3_client::text;
use ullage_s3_protocol::acl::ACL_HEADER;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};
use ullage_s3_protocol::convert::DEFAULT_CLASS;
use ullage_s3_protocol::lifecycle;
use ullage_s3_protocol::sse::RequestedEncryption;
use ullage_s3_protocol::xml::Element;

/// A subresource of a bucket, and the root element of its document.
type Setting = (&'static str, &'static str);

const LIFECYCLE: Setting = ("lifecycle", "LifecycleConfiguration");
const STORAGE_CLASS: Setting = ("default-storage-class", "DefaultStorageClassConfiguration");
/// Object lock needs versioning, and the public access block may reject the ACL and the policy.
const SETTINGS: [Setting; 17] = [
    ("versioning", "VersioningConfiguration"),
    ("object-lock", "ObjectLockConfiguration"),
    ("acl", acl::ROOT),
    ("ownershipControls", "OwnershipControls"),
    ("tagging", "Tagging"),
    ("cors", "CORSConfiguration"),
    ("website", "WebsiteConfiguration"),
    ("encryption", "ServerSideEncryptionConfiguration"),
    STORAGE_CLASS,
    ("requestPayment", "RequestPaymentConfiguration"),
    ("policy", ""),
    ("publicAccessBlock", "PublicAccessBlockConfiguration"),
    LIFECYCLE,
    ("notification", "NotificationConfiguration"),
    ("replication", "ReplicationConfiguration"),
    ("logging", "BucketLoggingStatus"),
    ("inventory", "ListInventoryConfigurationsResult"),
];
/// Recorded before a setting is changed, so that a crash cannot leave a copied setting without a record.
const UNKNOWN_DIGEST: [u8; 32] = [0; 32];

pub(super) struct Settings<'a> {
    pub(super) job: &'a Job,
    pub(super) bucket: &'a ImportedBucket,
}

impl Settings<'_> {
    /// Copies or compares all settings, and returns the problems. Lifecycle rules are only validated, because they
    /// would expire old versions that the next pass then copies again.
    pub(super) async fn reconcile(&self) -> Result<Vec<ReportEntry>> {
        let mut problems = Vec::new();
        for setting in SETTINGS {
            problems.extend(
                self.attempt(setting, self.job.state == JobState::Finished)
                    .await?,
            );
        }
        Ok(problems)
    }

    /// Returns the problem, unless [`Settings::reconcile`] has already reported it.
    pub(super) async fn enable_lifecycle(&self) -> Result<Option<ReportEntry>> {
        self.attempt(LIFECYCLE, true).await
    }

    pub(super) async fn disable_lifecycle(&self) -> Result<()> {
        self.apply(LIFECYCLE.0, None).await
    }

    async fn attempt(&self, setting: Setting, with_lifecycle: bool) -> Result<Option<ReportEntry>> {
        let name = &self.bucket.name;
        let step = || async {
            match self.reconcile_one(setting, with_lifecycle).await {
                // If the bucket cannot be listed either, the key has been revoked, which interrupts the pass.
                Err(failure) if failure.is_access_denied() => {
                    self.job.source.check_bucket(name).await?;
                    Err(Failure::Problem(format!(
                        "{failure}. Use a key that may read bucket settings, or finish without this one with --accept-problems"
                    )))
                }
                result => result,
            }
        };
        match self.job.with_retries(name, step).await {
            Err(Failure::Problem(reason)) => Ok(Some(ReportEntry::new(
                name,
                "",
                "",
                &format!("bucket setting `{}`: {reason}", setting.0),
            ))),
            result => result.map(|()| None),
        }
    }

    async fn reconcile_one(&self, (name, root): Setting, with_lifecycle: bool) -> Result<()> {
        let (job, bucket) = (self.job, self.bucket.name.as_str());
        let mut document = match name {
            "versioning" => return self.versioning().await,
            "policy" => return self.policy().await,
            "publicAccessBlock" if is_amazon(&job.source.check_bucket(bucket).await?) => {
                return self.amazon_access_block((name, root)).await;
            }
            _ => match job.source.document(bucket, name, root).await? {
                Some(document) => document,
                None => return self.apply(name, None).await,
            },
        };
        match name {
            "inventory" if text(&document, "InventoryConfiguration").is_none() => Ok(()),
            // Amazon reports `STANDARD` for a bucket without the setting.
            "default-storage-class" if text(&document, "DefaultStorageClass") == Some(DEFAULT_CLASS) => {
                self.apply(name, None).await
            }
            "notification" | "replication" | "logging" | "inventory" => self.check_replaced(name).await,
            "acl" if policy::replaces_acls(&job.source, bucket).await? => self.apply(name, None).await,
            "acl" => {
                let (canned, drops_grants) = acl::translate(&document);
                self.apply(
                    name,
                    (canned != CannedAcl::Private).then(|| acl::header_value(canned).to_owned()),
                )
                .await?;
                require(!drops_grants, acl::GRANTS_DROPPED)
            }
            "lifecycle" => {
                // MinIO adds the date of the last change.
                document.children.retain(|child| child.name == "Rule");
                let rules = document.to_document();
                match self.check_lifecycle(&document) {
                    Ok(()) => self.apply(name, with_lifecycle.then_some(rules)).await,
                    Err(_) if with_lifecycle && !job.is_verification() => Ok(()),
                    Err(failure) => Err(failure),
                }
            }
            "object-lock" => {
                let result = self.apply(name, Some(document.to_document())).await;
                // Without object lock, no locked version could be imported, so only the default for new versions is omitted.
                if matches!(result, Err(Failure::Problem(_))) && !job.is_verification() {
                    document
                        .children
                        .retain(|child| child.name == "ObjectLockEnabled");
                    self.apply(name, Some(document.to_document())).await?;
                }
                result
            }
            "tagging" => {
                // MinIO returns tags in random order.
                for set in &mut document.children {
                    set.children.sort_by(|a, b| text(a, "Key").cmp(&text(b, "Key")));
                }
                self.apply(name, Some(document.to_document())).await
            }
            "encryption" => {
                rename_kms_keys(&mut document);
                self.apply(name, Some(document.to_document())).await?;
                // Without the default KMS key, every upload would fail after the import.
                let local = job.store.settings_cache().bucket(bucket).await?;
                job.seal(&local, &RequestedEncryption::default()).await.map(drop)
            }
            _ => self.apply(name, Some(document.to_document())).await,
        }
    }

    fn check_lifecycle(&self, document: &Element) -> Result<()> {
        lifecycle::read::rules(document.to_document().as_bytes()).map_err(|error| {
 let cause = error.message().rsplit("schema: ").next().unwrap_or_default();
 Failure::Problem(format!("none of the rules is imported, because one is not supported; change it at the source, or set the rules after finishing: {cause}"))
})?;
        let (view, actions) = (
            self.job.store.view(),
            document.children.iter().flat_map(|rule| &rule.children),
        );
        for class in actions.filter_map(|action| text(action, "StorageClass")) {
            require(
                view.classes.contains_key(class),
                &format!("the storage class {class} does not exist; create it with `ullage admin class set`"),
            )?;
        }
        Ok(())
    }

    async fn policy(&self) -> Result<()> {
        const NAME: &str = "policy";
        let policy = policy::read(&self.job.source, &self.bucket.name).await;
        // The unreadable policy may be stricter, so its predecessor must not keep the bucket public.
        if matches!(policy, Err(Failure::Problem(_))) && !self.job.is_verification() {
            let local = self.job.store.settings_cache().bucket(&self.bucket.name).await?;
            if local.public_cause().is_some() {
                self.apply(NAME, None).await?;
            }
        }
        let policy = policy?;
        let result = self.apply(NAME, policy.document).await;
        // The rejected policy may be stricter, so the grants of its predecessor must not remain.
        if matches!(result, Err(Failure::Problem(_))) && !self.job.is_verification() {
            self.apply(NAME, policy.fallback).await?;
        }
        result?;
        require(
            policy.notes.is_empty(),
            &format!(
                "it has no exact equivalent; review it after finishing. {}",
                policy.notes.join(" ")
            ),
        )
    }

    /// Amazon also applies the public access block of the bucket's account, which the S3 API does not reveal. Public
    /// grants may therefore be dormant at the source, and must not take effect here without the operator's decision.
    async fn amazon_access_block(&self, (name, root): Setting) -> Result<()> {
        let own = self.job.source.document(&self.bucket.name, name, root).await;
        let flags = ["IgnorePublicAcls", "RestrictPublicBuckets"];
        match own {
            Ok(Some(own)) if flags.iter().all(|flag| text(&own, flag) == Some("true")) => {
                self.apply(name, Some(own.to_document())).await
            }
            own => {
                let flags = flags.map(|flag| format!("<{flag}>true</{flag}>")).concat();
                self.apply(name, Some(format!("<{root}>{flags}</{root}>")))
                    .await?;
                own?;
                Err(Failure::Problem(
                    "public access is blocked, because the source's account may block it; if the bucket should be public, \
                     run `aws s3api delete-public-access-block` after finishing"
                        .to_owned(),
                ))
            }
        }
    }

    async fn versioning(&self) -> Result<()> {
        let (job, name) = (self.job, &self.bucket.name);
        let (versioning, has_exceptions) = job.source.versioning(name).await?;
        let local = job.store.settings_cache().bucket(name).await?;
        if versioning != local.versioning && versioning != Versioning::Off {
            require(!job.is_verification(), "it differs from the source")?;
            job.store
                .set_versioning(Actor::ROOT, bucket_ref(&local), versioning)
                .await?;
        }
        require(
            !has_exceptions,
            "excluded prefixes and folders are not supported, so all keys will be versioned",
        )
    }

    /// Checks that the operator has replaced a setting that names targets or accounts of the source.
    async fn check_replaced(&self, name: &str) -> Result<()> {
        let (store, id) = (&self.job.store, self.bucket.bucket);
        let local = store.settings_cache().bucket(&self.bucket.name).await?;
        let is_replaced = match name {
            "notification" => local.features.notifies,
            "replication" => store
                .outbox_configuration(id, ConfigurationKind::Replication)
                .await?
                .is_some(),
            "logging" => local.document(BucketDocumentKind::Logging).is_some(),
            _ => false,
        };
        require(
            is_replaced,
            "it refers to destinations of the source and is not imported; configure it again after finishing",
        )
    }

    /// Sets the setting to `value`, or removes the value that was copied earlier.
    async fn apply(&self, name: &str, value: Option<String>) -> Result<()> {
        let digest = value
            .as_ref()
            .map(|value| *blake3::hash(value.as_bytes()).as_bytes());
        if digest.as_ref() == self.bucket.settings.get(name) {
            return Ok(());
        }
        require(!self.job.is_verification(), "it differs from the source")?;
        let request = http::Request::builder()
            .uri(format!("/{}?{name}", self.bucket.name))
            .header("host", "localhost");
        // S3 has no operation to delete the default class.
        let standard = || {
            format!(
                "<{0}><DefaultStorageClass>{DEFAULT_CLASS}</DefaultStorageClass></{0}>",
                STORAGE_CLASS.1
            )
        };
        let value = value.or_else(|| (name == STORAGE_CLASS.0).then(standard));
        let request = match (name, value) {
            ("acl", value) => request
                .method(Method::PUT)
                .header(ACL_HEADER, value.as_deref().unwrap_or("private"))
                .header("content-length", 0)
                .body(Bytes::new()),
            (_, None) => request.method(Method::DELETE).body(Bytes::new()),
            (_, Some(document)) => request
                .method(Method::PUT)
                .header("content-length", document.len())
                .header(
                    "content-md5",
                    Checksum::of(ChecksumAlgorithm::Md5, document.as_bytes()).to_base64(),
                )
                .body(document.into()),
        };
        let request = request.map_err(|error| Failure::Problem(error.to_string()))?;
        self.record(name, Some(UNKNOWN_DIGEST)).await?;
        self.job.shared.host.send_as_root(request).await?;
        self.record(name, digest).await
    }

    async fn record(&self, name: &str, digest: Option<[u8; 32]>) -> Result<()> {
        let command = ImportCommand::RecordSetting {
            run: self.job.run,
            bucket: self.bucket.bucket,
            name: name.to_owned(),
            digest,
        };
        self.job.store.change_import(command).await?;
        Ok(())
    }
}

fn rename_kms_keys(element: &mut Element) {
    if element.name == "KMSMasterKeyID" && !element.text.is_empty() {
        element.text = copy::local_key_name(&element.text);
    }
    element.children.iter_mut().for_each(rename_kms_keys);
}

fn require(condition: bool, problem: &str) -> Result<()> {
    condition
        .then_some(())
        .ok_or_else(|| Failure::Problem(problem.to_owned()))
}
