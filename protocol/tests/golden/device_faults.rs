//! The device faults in a level 8 heartbeat.

use crate::check;
use ullage_model::codec::{decode, encode_at};
use ullage_model::ids::{DeviceId, VendorId};
use ullage_model::limits::DEVICES_PER_VENDOR;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::device_faults::{DeviceFault, DeviceFaultReport};
use ullage_protocol::legacy::heartbeat::Heartbeat8;

fn report(devices: usize, cause: &str) -> DeviceFaultReport {
    let fault = DeviceFault {
        device: DeviceId(2),
        path: "/mnt/disk".into(),
        cause: cause.into(),
    };
    DeviceFaultReport {
        devices: vec![fault; devices],
        offline_copies: 300,
        shortage: Some("Too many open files".into()),
        index_damage: Some(cause.into()),
    }
}

#[test]
fn heartbeat() {
    let without_faults = Heartbeat::new(VendorId(300), Vec::new());
    let heartbeat = Heartbeat {
        move_window: Some(300),
        faults: report(1, "Input/output error"),
        ..without_faults.clone()
    };
    check("device-faults", &Heartbeat8::from(&heartbeat));
    assert_eq!(
        decode::<Heartbeat>(&encode_at(&heartbeat, 7)).unwrap(),
        without_faults
    );
}

#[test]
fn sanitized_report_is_bounded_and_has_no_control_characters() {
    let received = report(DEVICES_PER_VENDOR + 1, &"é\n".repeat(1000));
    assert_eq!(
        received.sanitized(),
        report(DEVICES_PER_VENDOR, &"é ".repeat(150))
    );
}
