//! `ullage standalone`: runs a complete store in one process. Each service is the same code as in a cluster,
//! but they are connected by function calls instead of the network.

mod damage;
mod in_process;
mod layout;
mod services;
pub mod settings;
mod topology;
mod vendor_metrics;
mod vendors;

use crate::admin::{Credentials, local_gateway_url};
use crate::escape;
pub use damage::reject_lost_store;
use layout::Layout;
use services::Services;
pub use settings::Options;
use settings::Settings;
use tokio::signal::unix::{SignalKind, signal};
pub use topology::StoreTopology;
use ullage_gateway::http::Listeners;

/// Runs `ullage standalone`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let settings = Settings::resolve(options)?;
    Layout::check(&settings)?;
    if options.accept_loss {
        return damage::accept_loss(&settings.store.data);
    }
    settings
        .gateway
        .check_files()
        .map_err(|error| crate::BadConfiguration(error.to_string()))?;
    let runtime = crate::runtime::start()?;
    // The ports are bound first, so that a port that is in use leaves no new store behind.
    let listeners = runtime.block_on(async { services::bind_listeners(&settings) })?;
    let layout = Layout::open(&settings.store, settings.metad.restore_from.is_some())?;
    if layout.is_new {
        print_kek_notice(&settings);
    }
    let served = runtime.block_on(serve(&settings, layout, listeners));
    runtime.shutdown_timeout(crate::runtime::EXIT_TIMEOUT);
    served.map_err(|error| damage::explain(&settings.store.data, error))
}

async fn serve(settings: &Settings, mut layout: Layout, listeners: Listeners) -> anyhow::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    crate::service::signals::log_hangups("a standalone store reads its settings only when it starts")?;
    // A restore can take long, and starts again after an interruption.
    let restores = settings.metad.restore_from.is_some();
    let mut services = tokio::select! {
        _ = interrupt.recv(), if restores => return Ok(()),
        _ = terminate.recv(), if restores => return Ok(()),
        started = Box::pin(Services::start(settings, &mut layout, listeners)) => started?,
    };
    print_banner(settings, &layout, &services);
    let result = tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        result = services.next_exit() => result,
    };
    services.shutdown().await;
    result
}

/// Printed as soon as the key exists, because the key remains even if startup fails later.
fn print_kek_notice(settings: &Settings) {
    let data = settings.store.data.display();
    println!(
        "Created a new store in {data}.\nIts key-encryption key is {data}/kek: without that file, all \
         data in the store is lost.\nKeep a copy of it in a safe place.\n"
    );
}

fn print_banner(settings: &Settings, layout: &Layout, services: &Services) {
    let Credentials {
        access_key,
        secret_key,
    } = &layout.credentials;
    let data = escape::for_shell(&settings.store.data.to_string_lossy());
    let (s3, admin) = (services.s3_address(), services.admin_address());
    let s3 = match &settings.gateway.tls_cert_file {
        Some(_) => format!("https://{s3}"),
        None => format!("http://{s3}"),
    };
    let program = crate::program_name();
    let certificate = settings.gateway.admin_tls_cert_file.as_deref();
    let scheme = certificate.map_or("http", |_| "https");
    let console = local_gateway_url(Some(&admin.to_string()), certificate);
    println!(
        "S3 endpoint   {s3}   (region {})\n\
         admin         {scheme}://{admin}   (/metrics, /health/ready)\n\
         console       {console}/console/   (sign in with these keys)\n\
         access key    {access_key}\n\
         secret key    {secret_key}\n\n\
         Try:\n  \
         export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} AWS_DEFAULT_REGION={}\n  \
         aws --endpoint-url {s3} s3 mb s3://cellar\n  \
         echo hello | aws --endpoint-url {s3} s3 cp - s3://cellar/hello\n  \
         aws --endpoint-url {s3} s3 ls s3://cellar\n  \
         {program} admin --data {data}",
        settings.gateway.region,
        escape::for_shell(access_key),
        escape::for_shell(secret_key),
        escape::for_shell(&settings.gateway.region),
    );
}
