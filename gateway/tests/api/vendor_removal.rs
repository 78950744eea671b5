//! The removal of a vendor must not rely on copies that a returning vendor may have lost.

use super::Gateway;
use super::logging::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn removal_is_refused_while_another_vendor_compares_its_copies() {
    let gateway = Gateway::start().await;
    let (s3, admin) = (gateway.client(), gateway.admin_client());
    s3.send("PUT", "/bucket", &[], b"").await.expect(200);
    s3.send("PUT", "/bucket/key", &[], &vec![7; 100_000])
        .await
        .expect(200);
    let mut holders = gateway.store.vendors().await.unwrap();
    holders.retain(|(_, spaces)| spaces.iter().any(|(_, space)| space.used > 0));
    let (removed, returning) = (holders[0].0.vendor, holders[1].0.vendor);
    gateway.agents.set_uncompared(returning, true);
    gateway.metad.make_stale(removed).await;
    eventually("the comparison is reported", async || {
        let status = admin.send("GET", "/v1/status", &[], b"").await.json();
        status.to_string().contains("returning vendor").then_some(())
    })
    .await;

    let path = format!("/v1/vendors/{}/remove", removed.0);
    let refusal = admin.send("POST", &path, &[], b"").await.expect(409).json();
    assert!(
        refusal.to_string().contains("may hold the last copies"),
        "{refusal}"
    );
    gateway.agents.set_uncompared(returning, false);
    admin.send("POST", &path, &[], b"").await.expect(200);
}
