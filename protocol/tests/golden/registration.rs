//! The registration of an agent.

use crate::check;
use ullage_model::fat::rows::{Characteristics, Location};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::signature::PublicKey;
use ullage_protocol::metad::MetadError;
use ullage_protocol::registration::{AgentInstance, Registration};

#[test]
fn registration_with_instance() {
    let request = RegisterRequest {
        public_key: PublicKey([7; 32]),
        name: "v1".into(),
        characteristics: Characteristics {
            owner: "o".into(),
            region: "r".into(),
            zone: "z".into(),
            location: Location::new("k", ""),
            price: 3,
            address: "a:1".into(),
        },
        devices: Vec::new(),
    };
    let registration = Registration {
        request,
        instance: Some(AgentInstance {
            lock_id: 300,
            address: "a:1".into(),
        }),
    };
    check("instance", &registration);
    check("vendor-in-use", &MetadError::VendorInUse("v1".into()));
}
