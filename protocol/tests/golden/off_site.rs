//! The layouts of format levels 9 and 10 for the off-site copy.

use crate::{BLOB, check};
use std::num::NonZeroU64;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::Command;
use ullage_model::fat::at_home::AtHomeRow;
use ullage_model::fat::off_site::{Moment, OffSiteCommand, OffSiteRow, Point, PointState, ProofRow, Round};
use ullage_model::fat::off_site_queue::OffSiteEntry;
use ullage_model::fat::off_site_transition::TransitionEntry;
use ullage_model::fat::rows::{ChunkLocation, InviteRow, Terms};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::namespace::off_site_check::Totals;
use ullage_protocol::off_site::{CheckRequest, CheckResponse};

const DATE: WallTime = WallTime(1_800_000_000_000);
const AT: Moment = Moment {
    index: 900,
    date: DATE,
    full_index: 300,
};
const POINT: Point = Point {
    at: AT,
    last_file_bytes: 5000,
    holder: VendorId(9),
    state: PointState::Withdrawn,
};

#[test]
fn rows() {
    let row = OffSiteRow {
        classes: ["STANDARD".to_owned()].into(),
        friends: [VendorId(9)].into(),
        newcomers: [(VendorId(9), 800)].into(),
        limit: NonZeroU64::new(1_000_000),
        has_converted_vendors: true,
        queued: 3,
        waiting_chunks: 2,
        waiting_bytes: 70_000,
        behind_since: Some(ClusterTime(400)),
        round: Some(Round {
            at: AT,
            began: ClusterTime(500),
            waiting_chunks: 1,
        }),
        point: Some(POINT),
        wanted_classes: 4,
        restored_index: Some(600),
    };
    check("sample", &row);
    check("sample", &ProofRow { date: DATE });
    check("missing", &OffSiteEntry::Missing { since: 700 });
    check("misplaced", &OffSiteEntry::Misplaced);
    check(
        "off-site",
        &InviteRow {
            expires: ClusterTime(86_400_000),
            terms: Terms::default(),
            is_off_site: true,
        },
    );
}

#[test]
fn commands() {
    for (name, command) in [
        ("invite", OffSiteCommand::Invite(Digest([3; 32]))),
        ("set-role", OffSiteCommand::SetRole(VendorId(9), true)),
        ("set-class", OffSiteCommand::SetClass("COLD".to_owned(), true)),
        ("set-limit", OffSiteCommand::SetLimit(NonZeroU64::new(300))),
        ("abandon", OffSiteCommand::Abandon),
        (
            "begin",
            OffSiteCommand::Begin {
                date: DATE,
                full_index: 300,
            },
        ),
        ("finish", OffSiteCommand::Finish(POINT)),
        ("withdraw", OffSiteCommand::Withdraw),
        ("introduce", OffSiteCommand::Introduce(VendorId(9))),
        ("release", OffSiteCommand::Release { is_early: true }),
    ] {
        check(&format!("off-site-{name}"), &Command::OffSite(command));
    }
}

#[test]
fn messages() {
    check(
        "off-site",
        &CheckRequest {
            seed: 7,
            samples: 20,
            next: 3,
        },
    );
    let totals = Totals {
        objects: 5,
        bytes: 70_000,
        excluded_objects: 2,
        incomplete_objects: 1,
        first_incomplete: Some("b/k".to_owned()),
    };
    check(
        "off-site",
        &CheckResponse::Checked {
            time: DATE,
            totals,
            samples: 20,
            sample: None,
        },
    );
}

#[test]
fn rows_of_data_at_home() {
    let row = AtHomeRow {
        opted_out: ["FILMS".to_owned()].into(),
        chunks: 2,
        bytes: 70_000,
    };
    check("sample", &row);
    let entry = TransitionEntry {
        index: 900,
        time: ClusterTime(400),
        place: ChunkLocation { blob: BLOB, index: 3 },
        class: "STANDARD".to_owned(),
    };
    check("sample", &entry);
}
