//! A gateway that receives SIGTERM, as in every rollout, first fails its readiness check so that load
//! balancers stop using it, and then lets requests in progress finish.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rustix::process::Signal;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::{Body, Connection, http_status};
use ullage_integration::s3::{Request, S3};

const BUCKET: &str = "rollout";
/// Number of bytes of the upload that are sent at a time.
const PIECE_BYTES: usize = 1024;

#[tokio::test(flavor = "multi_thread")]
async fn gateway_shutdown_lets_uploads_finish() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        // Together these are longer than the default time that requests have to finish.
        gateway_settings: "shutdown_delay_s = \"12s\"\nshutdown_grace_s = \"10 min\"\n".to_owned(),
        ..Plan::default()
    })
    .await?;
    let (s3, health) = (cluster.s3(0), cluster.admin_address(0));
    s3.create_bucket(BUCKET).await?;
    let body: Vec<u8> = (0..=u8::MAX).cycle().take(PIECE_BYTES * PIECE_BYTES).collect();
    let mut pieces = body.chunks(PIECE_BYTES);
    let mut upload = Connection::open(s3.address()).await?;
    let request = Request::object("PUT", BUCKET, "slow");
    upload
        .send_raw(&s3.head_bytes(&request, body.len() as u64))
        .await?;

    let gateway = &mut cluster.gateways[0].daemon;
    gateway.signal(Signal::TERM)?;
    let signalled_at = Instant::now();
    while http_status(health, "/health/ready").await? != 503 {
        ensure!(
            signalled_at.elapsed() < ready_deadline(),
            "the gateway still reports that it is ready"
        );
    }
    let new_client = S3::new(s3.address(), s3.credentials().clone());
    new_client.put(BUCKET, "late", Body::Bytes(b"late")).await?;
    while Connection::open(s3.address()).await.is_ok() {
        ensure!(
            signalled_at.elapsed() < ready_deadline(),
            "the gateway never stops accepting connections"
        );
        if let Some(piece) = pieces.next() {
            upload.send_raw(piece).await?;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        signalled_at.elapsed() > Duration::from_secs(11),
        "the gateway stopped accepting connections before the shutdown delay expired"
    );
    for piece in pieces {
        upload.send_raw(piece).await?;
    }
    let response = upload.read_head(false).await?;
    ensure!(
        response.status == 200,
        "the upload returned status {}",
        response.status
    );
    drop(upload);
    let status = gateway.wait_exit(ready_deadline()).await?;
    ensure!(status.success(), "{status}");

    cluster.gateways[0].restart().await?;
    let stored = cluster.s3(0).get(BUCKET, "slow").await?;
    ensure!(
        stored.body == body,
        "the stored object differs from the uploaded data"
    );
    Ok(())
}
