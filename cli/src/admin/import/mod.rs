//! `ullage admin import`: starts and controls imports from other S3 stores. The gateways do the work, so interrupting
//! a command that waits does not stop an import.

pub(super) mod plan;
mod show;
mod wait;

use super::client::{Client, Raw};
use super::print::{self, Printer};
use super::targets::read_flag_file;
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use ullage_admin_api::imports::{
    CancelImport, FinishImport, GetImport, Import, ImportChange, NewImport, PauseImport, RemoveImport,
    ResumeImport, StartImport, VerifyImport,
};
use ullage_model::units::count;

#[derive(Debug, Subcommand)]
pub(super) enum ImportCommand {
    /// Translate the users, keys and policies of MinIO or Garage into a document for `apply`.
    Plan(plan::PlanArguments),
    /// Start copying buckets with all their versions and settings. They are read-only here until `finish`.
    Start(Box<StartArguments>),
    /// Show the progress of an import, or list all imports.
    Status {
        /// The import's name [default: list all imports].
        name: Option<String>,
        /// Wait until the first pass is complete.
        #[arg(long, requires = "name")]
        wait: bool,
    },
    /// List what the last pass could not import or found to differ, with the reasons.
    Problems {
        /// The import's name.
        name: String,
        /// List the problems of this pass, which `status` must still show [default: the last complete pass].
        #[arg(long, value_name = "NUMBER", conflicts_with = "warnings")]
        pass: Option<u64>,
        /// List the versions that were imported with a warning instead.
        #[arg(long)]
        warnings: bool,
    },
    /// Stop reading from the source until `resume`. This also stops `verify` and `finish`.
    Pause(Named),
    /// Resume a paused import, or change the rate limit or keys of an import.
    Resume {
        /// The import's name.
        name: String,
        /// The new rate limit, such as 50MiB/s, or `none` [default: unchanged].
        #[arg(long)]
        rate: Option<String>,
        /// The new access key for the source [default: unchanged].
        #[arg(long, value_name = "KEY", requires = "source_secret_file")]
        source_access_key: Option<String>,
        /// File that contains the new secret key for the source [default: unchanged].
        #[arg(long, value_name = "FILE")]
        source_secret_file: Option<PathBuf>,
        /// File that contains the session token that belongs to the new secret key [default: no token].
        #[arg(long, value_name = "FILE", requires = "source_secret_file")]
        source_session_token_file: Option<PathBuf>,
        /// Import data that does not match its ETag with a warning, if two reads agree [default: unchanged].
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        opaque_etags: Option<bool>,
    },
    /// Compare every version and setting with the source. Exits with status 1 if any differs.
    Verify(Named),
    /// Make a final pass, enable lifecycle rules, and open the buckets for writes. Stop all writes to the source first.
    Finish {
        /// The import's name.
        name: String,
        /// Finish despite the problems that have already been reported. A new problem still prevents it.
        #[arg(long)]
        accept_problems: bool,
        /// Delete the versions that the source no longer has, even after a restore or if they are most of a bucket.
        #[arg(long)]
        allow_deletions: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// End an import for good, without a final pass. Its buckets keep what was copied, and accept writes.
    Cancel(Named),
    /// Delete the record of an import that has ended, including its report and the source's keys. Objects are kept.
    Remove(Named),
}

#[derive(Debug, Args)]
pub(super) struct Named {
    /// The import's name.
    name: String,
}

#[derive(Debug, Args)]
pub(super) struct StartArguments {
    /// A name for the import.
    name: String,
    /// The source's S3 endpoint as the gateways reach it, such as http://minio.internal:9000.
    #[arg(long, value_name = "URL")]
    from: String,
    /// The access key for the source. It needs s3:Get* and s3:List*.
    #[arg(long, value_name = "KEY")]
    source_access_key: String,
    /// File that contains the secret key for the source.
    #[arg(long, value_name = "FILE")]
    source_secret_file: PathBuf,
    /// File that contains the session token of temporary credentials [default: no token].
    #[arg(long, value_name = "FILE")]
    source_session_token_file: Option<PathBuf>,
    /// Import data that does not match its ETag with a warning, if two reads agree. Use this if the source's ETags are not MD5 digests.
    #[arg(long)]
    opaque_etags: bool,
    /// The source's region [default: detected].
    #[arg(long, value_name = "REGION")]
    source_region: Option<String>,
    /// File with the CA certificates to trust for the source [default: the gateways' trusted CAs].
    #[arg(long, value_name = "FILE")]
    source_ca: Option<PathBuf>,
    /// A bucket to import. May be repeated [default: all buckets].
    #[arg(long, value_delimiter = ',')]
    bucket: Vec<String>,
    /// Read from the source no faster than this, such as 50MiB/s [default: no limit].
    #[arg(long)]
    rate: Option<String>,
    /// Wait for the first pass, and then run `finish`. Use this only if nothing writes to the source.
    #[arg(long)]
    wait: bool,
}

pub(super) async fn run(client: &Client, command: &ImportCommand, out: Printer) -> anyhow::Result<()> {
    let import = match command {
        ImportCommand::Plan(arguments) => return plan::run(arguments, out).await,
        ImportCommand::Start(arguments) => {
            let import = client.call_raw(&arguments.request()?).await?;
            if arguments.wait {
                wait::first_pass(client, import).await?;
                let request = FinishImport {
                    name: arguments.name.clone(),
                    accept_problems: false,
                    allow_deletions: false,
                };
                return finish(client, &request, out).await;
            }
            import
        }
        ImportCommand::Status { name: None, .. } => return show::all(client, out).await,
        ImportCommand::Status {
            name: Some(name),
            wait,
        } => {
            let import = client.call_raw(&GetImport { name: name.clone() }).await?;
            if *wait {
                wait::first_pass(client, import).await?
            } else {
                import
            }
        }
        ImportCommand::Problems { name, pass, warnings } => {
            return show::problems(client, name, *pass, *warnings, out).await;
        }
        ImportCommand::Pause(Named { name }) => client.call_raw(&PauseImport { name: name.clone() }).await?,
        ImportCommand::Resume {
            name,
            rate,
            source_access_key,
            source_secret_file,
            source_session_token_file,
            opaque_etags,
        } => {
            let body = ImportChange {
                limit: rate.clone(),
                access_key: source_access_key.clone(),
                session_token: read_flag_file(
                    "--source-session-token-file",
                    source_session_token_file.as_deref(),
                )?,
                opaque_etags: *opaque_etags,
                secret: read_flag_file("--source-secret-file", source_secret_file.as_deref())?,
            };
            client
                .call_raw(&ResumeImport {
                    name: name.clone(),
                    body,
                })
                .await?
        }
        ImportCommand::Verify(Named { name }) => return verify(client, name, out).await,
        ImportCommand::Finish {
            name,
            accept_problems,
            allow_deletions,
            yes,
        } => {
            if *allow_deletions && !yes {
                print::confirm("The imported versions that the source no longer has will be deleted.")?;
            }
            let request = FinishImport {
                name: name.clone(),
                accept_problems: *accept_problems,
                allow_deletions: *allow_deletions,
            };
            return finish(client, &request, out).await;
        }
        ImportCommand::Cancel(Named { name }) => {
            let import = client.call_raw(&CancelImport { name: name.clone() }).await?;
            wait::until(client, import, "Cancelling", |import| !import.read_only).await?
        }
        ImportCommand::Remove(Named { name }) => {
            return show::removed(&client.call_raw(&RemoveImport { name: name.clone() }).await?, out);
        }
    };
    show::one(client, &import, out).await
}

async fn verify(client: &Client, name: &str, out: Printer) -> anyhow::Result<()> {
    let started = client
        .call_raw(&VerifyImport {
            name: name.to_owned(),
        })
        .await?;
    let (import, problems) = checked(client, started, "verify", "Verifying").await?;
    show::one(client, &import, out).await?;
    ensure!(
        problems == 0,
        "the verification found {}",
        count(problems, "difference")
    );
    Ok(())
}

async fn finish(client: &Client, request: &FinishImport, out: Printer) -> anyhow::Result<()> {
    let name = &request.name;
    let current = client
        .call_raw(&GetImport {
            name: name.to_owned(),
        })
        .await?;
    if current.typed.state == "finished" {
        eprintln!("The import was already finished, so no pass was made.");
        return show::one(client, &current, out).await;
    }
    let started = client.call_raw(request).await?;
    let (import, problems) = checked(client, started, "final", "Final pass").await?;
    show::one(client, &import, out).await?;
    ensure!(
        !(import.typed.read_only && request.accept_problems),
        "the import is not finished, because its final pass found a problem that no earlier pass had reported. Review the list, and repeat the command to accept it"
    );
    ensure!(
        !import.typed.read_only,
        "the import is not finished, because its final pass had {}. Remove the causes and run `ullage admin import finish {name}`, or add --accept-problems to finish with the buckets as they are now. The listed versions then stay missing, and translated policies stay in effect",
        count(problems, "problem")
    );
    Ok(())
}

/// Waits for the pass of this `kind` that has just been started, and returns its number of problems.
async fn checked(
    client: &Client,
    started: Raw<Import>,
    kind: &str,
    label: &str,
) -> anyhow::Result<(Raw<Import>, u64)> {
    let running = |import: &Import| {
        import
            .pass
            .as_ref()
            .filter(|pass| pass.kind == kind)
            .map(|pass| pass.number)
    };
    // A short pass may have ended before the response was written.
    let number = running(&started.typed).unwrap_or_default();
    let import = wait::until(client, started, label, |import| running(import).is_none()).await?;
    match import.typed.last_check.clone() {
        Some(pass) if pass.kind == kind && pass.number >= number => Ok((import, pass.problems)),
        _ => bail!(
            "another command stopped the pass; the import is now {}",
            import.typed.state
        ),
    }
}

impl StartArguments {
    fn request(&self) -> anyhow::Result<StartImport> {
        let body = NewImport {
            url: self.from.clone(),
            access_key: self.source_access_key.clone(),
            secret: read_flag_file("--source-secret-file", Some(&self.source_secret_file))?
                .unwrap_or_default(),
            session_token: read_flag_file(
                "--source-session-token-file",
                self.source_session_token_file.as_deref(),
            )?,
            opaque_etags: self.opaque_etags.then_some(true),
            region: self.source_region.clone(),
            ca: read_flag_file("--source-ca", self.source_ca.as_deref())?,
            buckets: self.bucket.clone(),
            limit: self.rate.clone(),
        };
        Ok(StartImport {
            name: self.name.clone(),
            body,
        })
    }
}
