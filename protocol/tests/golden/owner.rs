//! The layouts of format level 7 behind `ullage vendor`.

use crate::check;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::departure::{DepartureChange, DepartureRow};
use ullage_model::fat::ledger::EarningsPage;
use ullage_model::fat::rows::{Audits, Characteristics, VendorState};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::ids::VendorId;
use ullage_model::traffic::TrafficReport;
use ullage_protocol::address_check::{
    AddressCheck, AddressCheckOrders, AddressCheckReport, AddressCheckResult, ObservedAddress, ReachedBy,
};
use ullage_protocol::owner::{DepartureObstacle, DepartureRequest, EarningsRequest, OwnSpace, OwnStatus};

const VENDOR: VendorId = VendorId(3);
const DEPARTURE: DepartureRow = DepartureRow {
    initial_bytes: 5000,
    owns_drain: true,
    completed: false,
};

#[test]
fn departures() {
    check("sample", &DEPARTURE);
    check("sample", &DepartureRequest { leave: true });
    for (name, change) in [
        ("request-departure", DepartureChange::Request),
        ("cancel-departure", DepartureChange::Cancel),
        ("advance-departure", DepartureChange::Advance),
        ("forget-disk", DepartureChange::Forget),
    ] {
        let command = Command::ChangeDeparture {
            vendor: VENDOR,
            change,
        };
        check(name, &command);
    }
}

#[test]
fn status_and_earnings() {
    let subject = Subject::Vendor(VENDOR, "oak".to_owned());
    let status = OwnStatus {
        vendor: VENDOR,
        name: "oak".to_owned(),
        state: VendorState::Stale,
        characteristics: Characteristics::default(),
        gateways_accept_vendors: true,
        space: OwnSpace {
            capacity: 9,
            used: 4,
            erasing: 2,
            free: 3,
        },
        traffic: Some(TrafficReport::default()),
        audits: Audits {
            passed: 7,
            ..Audits::default()
        },
        availability: Some(990_000),
        probation_audits_left: Some(93),
        is_draining: true,
        departure: Some(DEPARTURE),
        obstacle: Some(DepartureObstacle::Offline),
        findings: vec![Finding::new(Code::VendorOffline, subject, "cause", "next step")],
    };
    check("sample", &status);
    check("sample", &EarningsRequest { from: WallTime(1000) });
    let (accounts, next) = (vec![(WallTime(1000), 12)], Some(WallTime(1001)));
    check("sample", &EarningsPage { accounts, next });
}

#[test]
fn address_checks() {
    let ip = "203.0.113.5".to_owned();
    let request = AddressCheck {
        id: 8,
        addresses: vec![format!("{ip}:9320")],
    };
    check("sample", &ObservedAddress { ip });
    check("sample", &request);
    check(
        "sample",
        &AddressCheckOrders {
            checks: vec![(VENDOR, request)],
        },
    );
    check(
        "sample",
        &AddressCheckReport {
            results: vec![(VENDOR, 8, vec![true, false])],
        },
    );
    let reached = Some(vec![
        ReachedBy::NoGateway,
        ReachedBy::SomeGateways,
        ReachedBy::AllGateways,
    ]);
    check("sample", &AddressCheckResult { reached });
}
