//! Clients and gateways of different releases must understand each other.

use crate::classes::{ClassRule, ListClasses, SetClass};
use crate::fat::ListLocalCopies;
use crate::route::{JsonRequest as _, ReceivedRequest, Request as _};
use crate::status::GetStatus;
use crate::vendors::ListVendors;
use serde_json::{Value, json};
use ullage_model::ids::VendorId;

#[test]
fn responses_may_lack_fields_and_have_unknown_fields_and_states() {
    let body = br#"[{"vendor": 4, "state": "hibernating", "added_later": {"a": 1}}]"#;
    let vendors = ListVendors::decode_response(body).unwrap();
    assert_eq!((vendors[0].vendor, vendors[0].state.as_str()), (4, "hibernating"));
    assert_eq!(vendors[0].traffic, None);
}

#[test]
fn status_has_health_only_if_the_gateway_sent_a_summary() {
    assert_eq!(
        GetStatus::decode_response(br#"{"term": 2}"#).unwrap().upkeep,
        None
    );
    let status = GetStatus::decode_response(br#"{"summary": "healthy", "healthy": true}"#).unwrap();
    assert!(status.upkeep.is_some_and(|overview| overview.healthy));
}

#[test]
fn client_detects_whether_gateway_supports_owner_limits() {
    let classes = ListClasses::decode_response(br#"[{}, {"max_copies_per_owner": null}]"#).unwrap();
    assert_eq!(classes[0].max_copies_per_owner, None);
    assert_eq!(classes[1].max_copies_per_owner, Some(None));
}

#[test]
fn request_bodies_omit_fields_that_are_not_set() {
    let mut request = SetClass {
        name: "COLD".to_owned(),
        body: ClassRule {
            copies: Some(2),
            pieces: 1,
            chunk_bytes: 1 << 20,
            ..ClassRule::default()
        },
    };
    let body = |request: &SetClass| serde_json::from_slice::<Value>(&request.encode().unwrap().body).unwrap();
    let mut expected = json!({"copies": 2, "zones": 0, "pieces": 1, "chunk_bytes": 1_048_576});
    assert_eq!(body(&request), expected);
    request.body.max_copies_per_owner = Some(None);
    expected["max_copies_per_owner"] = Value::Null;
    assert_eq!(body(&request), expected);
}

#[test]
fn gateway_decodes_parameters_that_client_encodes() {
    let request = ListLocalCopies {
        vendor: VendorId(7),
        after: Some("ab".to_owned()),
    };
    let encoded = request.encode().unwrap();
    assert_eq!(
        (encoded.method, encoded.path.as_str()),
        ("GET", "/v1/vendors/7/copies")
    );
    assert_eq!(encoded.query, [("after", "ab".to_owned())]);
    let received = ReceivedRequest {
        parameter: "7",
        query: &[("after", "ab")],
        body: &[],
    };
    let decoded = ListLocalCopies::decode(&received).unwrap();
    assert_eq!((decoded.vendor, decoded.after), (request.vendor, request.after));
}
