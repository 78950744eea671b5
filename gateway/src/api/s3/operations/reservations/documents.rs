//! XML responses for the reservation operations, which show the provisional FAT.

use crate::api::reservations::Reservation;
use ullage_s3_protocol::Reply;
use ullage_s3_protocol::xml::XmlWriter;

pub(crate) fn reservation(reservation: &Reservation) -> Reply {
    Reply::xml(XmlWriter::document("Reservation", |xml| {
        write(xml, reservation);
    }))
}

pub(crate) fn reservation_list(reservations: &[Reservation]) -> Reply {
    let mut xml = XmlWriter::with_capacity(256 + reservations.len() * 1024);
    xml.root("ListReservationsResult");
    for reservation in reservations {
        xml.open("Reservation");
        write(&mut xml, reservation);
        xml.close("Reservation");
    }
    xml.close("ListReservationsResult");
    Reply::xml(xml.finish())
}

fn write(xml: &mut XmlWriter, reservation: &Reservation) {
    xml.text("Id", &reservation.reservation);
    xml.text("State", reservation.state);
    xml.text("StorageClass", &reservation.class);
    xml.number("Size", reservation.bytes);
    xml.number("Used", reservation.used);
    xml.number("Left", reservation.left);
    xml.number("Short", reservation.short);
    if let Some(price) = reservation.max_price {
        xml.number("MaxPrice", price);
    }
    xml.text("Created", &reservation.created);
    xml.text("Until", &reservation.until);
    for vendor in &reservation.vendors {
        xml.open("Vendor");
        xml.number("Id", vendor.vendor);
        xml.text("Name", &vendor.name);
        xml.text("DeviceClass", &vendor.device_class);
        xml.number("Reserved", vendor.reserved);
        xml.number("Leased", vendor.leased);
        xml.close("Vendor");
    }
}
