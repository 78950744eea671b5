//! The device faults in a level 8 heartbeat.

use ullage_model::ids::DeviceId;
use ullage_model::limits::DEVICES_PER_VENDOR;
use ullage_protocol::device_faults::{DeviceFault, DeviceFaultReport};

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
fn sanitized_report_is_bounded_and_has_no_control_characters() {
    let received = report(DEVICES_PER_VENDOR + 1, &"é\n".repeat(1000));
    assert_eq!(
        received.sanitized(),
        report(DEVICES_PER_VENDOR, &"é ".repeat(150))
    );
}
