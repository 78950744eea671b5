//! The limit on policy evaluation.

use super::{Vault, statement};
use serde_json::json;

fn keys(count: usize, prefix: &str) -> Vec<String> {
    (0..count).map(|n| format!("<Key>{prefix}{n}</Key>")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn expensive_pattern_is_denied_and_cheap_pattern_is_evaluated() {
    let vault = Vault::start().await;
    let referer = "a".repeat(10_000);
    for (run, deleted) in [("?".repeat(5000), 30), ("a?".repeat(2500), 0)] {
        let condition = json!({"StringLike": {"aws:Referer": format!("*{run}b*")}});
        let (allow, deny) = (
            statement("Allow", "s3:*", json!({})),
            statement("Deny", "s3:*", condition),
        );
        vault.set_policy(json!([allow, deny])).await;
        let response = vault
            .delete("anonymous", &[("referer", &referer)], &keys(30, "k"))
            .await;
        assert_eq!(response.elements("Deleted").len(), deleted);
        let explained = response.text().matches("policy evaluation limit").count();
        assert_eq!(explained, 30 - deleted);
        let matching = format!("{referer}b");
        vault
            .check("anonymous", "PUT /vault/k", &[("referer", &matching)], 403)
            .await;
        vault
            .check("anonymous", "PUT /vault/k", &[("referer", "short")], 200)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn maximum_size_policy_allows_deleting_1000_keys() {
    let vault = Vault::start().await;
    let sites: Vec<_> = (0..200)
        .map(|n| format!("https://*.site-{n}.example/*"))
        .collect();
    let mut statements = vec![statement(
        "Deny",
        "s3:*",
        json!({"StringLike": {"aws:Referer": sites}}),
    )];
    statements.extend((0..90).map(|n| {
        let resources = [
            format!("arn:aws:s3:::vault/team-{n}/*"),
            format!("arn:aws:s3:::vault/*/hold-{n}/*"),
        ];
        json!({"Effect": "Deny", "Principal": "*", "Action": "s3:Delete*", "Resource": resources})
    }));
    let statements = json!(statements);
    assert!(statements.to_string().len() > 18_000);
    vault.set_policy(statements).await;
    let mut objects = keys(999, &"long/path/".repeat(100));
    objects.push("<Key>any/hold-89/k</Key>".to_owned());
    let referer = format!("https://www.other.example/{}", "page/".repeat(400));
    let response = vault.delete("ann", &[("referer", &referer)], &objects).await;
    assert_eq!(response.elements("Deleted").len(), 999);
    assert_eq!(response.elements("Message"), ["Access Denied"]);
}
