//! Tests of KEK rotation while gateways start and stop. Every gateway that is allowed to run can read all
//! data.

use super::Gateway;
use super::access::{send_as, user};
use super::client::TestResponse;
use super::encryption::{PAYROLL, SSE_C, complete, initiate_upload, part, rows_with, start};
use serde_json::{Value, json};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::kek::Kek;
use ullage_model::codec::encode;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::namespace::encryption::EncryptionCommand;
use ullage_model::namespace::encryption::kek::KekHistory;
use ullage_model::reply::Reply;

/// Starts another gateway in the same cluster. Its KEK file has one key for each byte in `keys`, made of that
/// byte repeated. The cluster was created with key 7.
async fn start_another_gateway(first: &Gateway, keys: &[u8]) -> Gateway {
    let file: String = keys
        .iter()
        .map(|byte| ["\u{feff}", &hex::encode([*byte; 32]), "\r\n"].concat())
        .collect();
    let cluster = (Arc::clone(&first.agents), Arc::clone(&first.metad));
    Gateway::start_in_cluster(cluster, Kek::parse(&file).unwrap(), "127.0.0.1:0", |_| ()).await
}

async fn stop(gateway: &Gateway) {
    gateway.shutdown.cancel();
    gateway.store.shutdown().await.unwrap();
}

async fn kek(gateway: &Gateway, method: &str) -> TestResponse {
    gateway.admin_client().send(method, "/v1/kek", &[], b"").await
}

async fn wait_for_status(gateway: &Gateway, method: &str, condition: impl Fn(&Value) -> bool) -> Value {
    let polling = async {
        loop {
            let status = kek(gateway, method).await.expect(200).json();
            if condition(&status) {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), polling)
        .await
        .expect("timed out waiting for the KEK rotation")
}

fn all_hold_next(status: &Value) -> bool {
    status["gateways"]
        .as_array()
        .unwrap()
        .iter()
        .all(|it| it["next_kek"].is_string())
}

/// Counts the rows that refer to the KEK made of the byte `key`, excluding the KEK history.
fn rows_using_kek(gateway: &Gateway, key: u8) -> usize {
    let encoded = encode(&KekHistory {
        current: Kek::new(&[key; 32]).id(),
        earlier: Vec::new(),
    });
    let rows = rows_with(gateway, &encoded[1..encoded.len() - 1]);
    rows.iter().filter(|key| **key != "Eh").count()
}

async fn check_reads(gateway: &Gateway) {
    for (key, headers) in [
        ("0", &[][..]),
        ("299", &[]),
        ("kms", &[]),
        ("parts", &[]),
        ("mine", SSE_C),
    ] {
        let read = send_as(gateway, "reader", "GET", &format!("/vault/{key}"), headers, "").await;
        assert_eq!(read.text(), key);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kek_rotates_once_all_gateways_have_new_key_and_old_key_is_then_unused() {
    let (first, client) = start().await;
    user(&first, "reader", json!("readonly")).await;
    // No bucket refers to this target, so nothing is sent to it.
    let target =
        json!({"kind": "webhook", "url": format!("http://{}/", first.s3), "secret": "sesame"}).to_string();
    first
        .admin_client()
        .send("PUT", "/v1/targets/hook", &[], target.as_bytes())
        .await
        .expect(200);
    // Store more than one page of objects.
    for key in 0..300 {
        client
            .send("PUT", &format!("/vault/{key}"), &[], key.to_string().as_bytes())
            .await
            .expect(200);
    }
    let versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    client
        .send("PUT", "/vault?versioning", &[], versioning)
        .await
        .expect(200);
    client
        .send("PUT", "/vault/kms", PAYROLL, b"kms")
        .await
        .expect(200);
    client
        .send("PUT", "/vault/mine", SSE_C, b"mine")
        .await
        .expect(200);
    client.send("DELETE", "/vault/1", &[], b"").await.expect(204);
    let upload = initiate_upload(&client, "/vault/parts", &[]).await;
    complete(
        &client,
        &upload,
        &[],
        &part(&client, &upload, &[], b"parts").await,
    )
    .await
    .expect(200);
    let open = initiate_upload(&client, "/vault/open", &[]).await;
    let open_part = part(&client, &open, &[], b"open").await;
    assert!(rows_using_kek(&first, 7) > 300);
    kek(&first, "POST").await.expect(409);

    let second = start_another_gateway(&first, &[8, 7]).await;
    second
        .client()
        .send("PUT", "/vault/0", &[], b"0")
        .await
        .expect(200);
    let rejected = kek(&second, "POST").await.expect(400).text();
    assert!(rejected.contains("does not have the new"), "{rejected}");
    assert!(
        rejected.contains("crashed stays listed for up to a minute"),
        "{rejected}"
    );
    check_reads(&first).await;
    stop(&first).await;

    // A gateway that hangs after announcing the new key delays the rewrapping.
    let Reply::Session(session) = first
        .metad
        .command(&Command::OpenSession {
            gateway: "hangs".to_owned(),
            instance: 0,
        })
        .await
    else {
        panic!("failed to open a session");
    };
    let new = Kek::new(&[8; 32]).id();
    let command = SessionCommand::Encryption(Box::new(EncryptionCommand::AnnounceKek(Some(new))));
    first
        .metad
        .command(&Command::InSession {
            session,
            sequence: 0,
            command,
        })
        .await;
    wait_for_status(&second, "GET", all_hold_next).await;
    assert_eq!(kek(&second, "POST").await.json()["rotation"], "waiting");
    assert_eq!(first.metad.read(|rows| query::keks(rows).unwrap()), [new]);
    first.metad.command(&Command::EndSession { session }).await;
    stop(&second).await;

    // Nothing has been rewrapped yet, and no running gateway has the old key.
    let third = start_another_gateway(&first, &[8, 9]).await;
    check_reads(&third).await;
    let copy = [("x-amz-copy-source", "vault/5")];
    third
        .client()
        .send("PUT", "/vault/copy", &copy, b"")
        .await
        .expect(200);
    let done = wait_for_status(&third, "POST", |status| status["rotation"] == "done").await;
    assert_eq!(
        done["pass"], 2,
        "a second pass is needed because the copy carried an old key to another row"
    );
    assert_eq!(rows_using_kek(&third, 7), 0);

    let fourth = start_another_gateway(&first, &[8, 9]).await;
    wait_for_status(&third, "GET", all_hold_next).await;
    assert_eq!(
        wait_for_status(&third, "POST", |status| status["rotation"] == "done").await["pass"],
        1
    );
    fourth
        .client()
        .send("PUT", "/vault/0", &[], b"0")
        .await
        .expect(200);
    assert_eq!(rows_using_kek(&third, 8), 0);

    let last = start_another_gateway(&first, &[9]).await;
    check_reads(&last).await;
    complete(&last.client(), &open, &[], &open_part).await.expect(200);
    assert_eq!(
        last.client().send("GET", "/vault/open", &[], b"").await.text(),
        "open"
    );
    last.metad.check_invariants();
}

#[test]
fn invalid_kek_file_line_is_reported_by_number_without_its_content() {
    let (key, mut file) = (hex::encode([7; 32]), tempfile::NamedTempFile::new().unwrap());
    write!(file, "\n{key}\r\n\u{feff}{key}\n{key}0\n").unwrap();
    let rejected = Kek::read(file.path()).unwrap_err().to_string();
    assert!(
        rejected.contains("line 4 is not") && !rejected.contains(&key),
        "{rejected}"
    );
    assert!(Kek::parse("\u{feff}\n").is_err());
}
