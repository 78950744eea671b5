//! The layouts of format level 7 for repair and rebalancing controls, and for the rejection of a reservation
//! that is short of space.

use crate::check;
use std::num::NonZeroU64;
use ullage_model::command::Command;
use ullage_model::fat::move_controls::{ControlChange, MoveControl, MoveControlsRow, MoveKind};
use ullage_model::ids::ReservationId;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::ReservationProblem;
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const LIMIT: Option<NonZeroU64> = NonZeroU64::new(50 << 20);
const CONTROLS: MoveControlsRow = MoveControlsRow {
    repair: MoveControl {
        paused: false,
        limit: LIMIT,
    },
    rebalance: MoveControl {
        paused: true,
        limit: None,
    },
    conversion: MoveControl {
        paused: true,
        limit: LIMIT,
    },
};

#[test]
fn row_commands_and_messages() {
    check("sample", &CONTROLS);
    for (name, kind, change) in [
        (
            "pause-rebalancing",
            MoveKind::Rebalance,
            ControlChange::Paused(true),
        ),
        ("limit-repair", MoveKind::Repair, ControlChange::Limit(LIMIT)),
    ] {
        let command = Command::ControlMoves { kind, change };
        check(name, &command);
    }
    check("move-controls", &Query::MoveControls);
    let response = QueryResponse::MoveControls(CONTROLS);
    check("move-controls", &QueryReply { index: 9, response });
    let short = ReservationProblem::Short.of(ReservationId(4));
    check("reservation-short", &Reply::Refused(short));
}
