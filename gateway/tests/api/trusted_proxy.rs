//! Behind a trusted proxy, policies are evaluated for the original client, not for the proxy.

use crate::api::Gateway;
use crate::api::client::Client;
use ullage_gateway::proxies::TrustedProxies;

/// Sends an unsigned GET with the extra header `line`, and returns the status.
async fn anonymous_get(client: &Client, line: &str) -> u16 {
    let host = client.address();
    let head = format!("GET /cellar/kept HTTP/1.1\r\nhost: {host}\r\n{line}\r\n");
    let response = client.raw(head.as_bytes(), false).await.expect("no response");
    response.status
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_proxy_supplies_the_client_address_and_protocol() {
    let gateway = Gateway::start_with_settings(|settings| {
        settings.config.trusted_proxies =
            TrustedProxies::parse(&["127.0.0.0/8", "10.0.0.0/8"]).expect("networks");
    })
    .await;
    let client = gateway.client();
    client.send("PUT", "/cellar", &[], b"").await.expect(200);
    client.send("PUT", "/cellar/kept", &[], b"kept").await.expect(200);
    let allow_if = async |condition: &str| {
        let policy = format!(
            r#"{{"Statement":[{{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
                "Resource":"arn:aws:s3:::cellar/*","Condition":{condition}}}]}}"#
        );
        let put = client
            .send("PUT", "/cellar?policy=", &[], policy.as_bytes())
            .await;
        put.expect(204);
    };
    allow_if(r#"{"IpAddress":{"aws:SourceIp":"192.0.2.7"}}"#).await;
    for (line, status) in [
        ("x-forwarded-for: 192.0.2.7\r\n", 200),
        ("x-forwarded-for: 192.0.2.7, 10.1.1.1\r\n", 200),
        // 192.0.2.7 is a proxy too, but not a trusted one.
        ("x-forwarded-for: 203.0.113.1, 192.0.2.7, 10.1.1.1\r\n", 403),
        // The first address is only the client's own claim. The second is the one that the proxy saw.
        ("x-forwarded-for: 192.0.2.7, 203.0.113.1\r\n", 403),
        ("", 403),
    ] {
        assert_eq!(anonymous_get(&client, line).await, status, "{line}");
    }
    // The proxy's own address never stands in for that of its client.
    allow_if(r#"{"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}"#).await;
    for (line, status) in [
        ("x-forwarded-for: 127.0.0.2\r\n", 200),
        ("", 403),
        ("x-forwarded-for: unknown\r\n", 403),
        ("x-real-ip: 203.0.113.1\r\n", 403),
    ] {
        assert_eq!(anonymous_get(&client, line).await, status, "{line}");
    }
    allow_if(r#"{"Bool":{"aws:SecureTransport":"true"}}"#).await;
    for (line, status) in [
        ("x-forwarded-proto: https\r\n", 200),
        ("x-forwarded-proto: http\r\n", 403),
        ("", 403),
    ] {
        assert_eq!(anonymous_get(&client, line).await, status, "{line}");
    }
}
