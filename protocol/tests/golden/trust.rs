//! The layouts of format level 7 for limits per owner, assigned owners and probation.

use crate::support::class;
use crate::{SESSION, check};
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::legacy::InviteRow2;
use ullage_model::fat::rows::{ChunkLocation, ClassRow, Probation, Selection, Terms, TrustRow, Verdict};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::fat::what_if::WhatIf;
use ullage_model::ids::{Digest, VendorId};
use ullage_model::query::{Query, QueryResponse, TrustQuery};
use ullage_protocol::metad::QueryReply;

const VENDOR: VendorId = VendorId(9);
const TRUST: TrustRow = TrustRow {
    owner_assigned: true,
    probation: Some(Probation {
        passed: 7,
        required: 300,
    }),
};

fn limited() -> ClassRow {
    let mut class = class(3, 2);
    class.bounds.max_copies_per_owner = Some(2);
    class
}

fn terms() -> Terms {
    Terms {
        owner: Some("ann".to_owned()),
        probation_audits: Some(300),
    }
}

#[test]
fn rows() {
    check("sample", &TRUST);
    check("owner-limit", &limited());
    let invite = InviteRow2 {
        expires: ClusterTime(86_400_000),
        terms: terms(),
    };
    check("terms", &invite);
}

#[test]
fn commands() {
    let limit = vec![ClassChange::MaxCopiesPerOwner(Some(2))];
    let trust = AdminCommand::Trust;
    for (name, command) in [
        (
            "set-class-owner-limit",
            AdminCommand::SetClass(Box::new(limited())),
        ),
        (
            "update-class-owner-limit",
            AdminCommand::UpdateClass("COLD".into(), limit),
        ),
        (
            "set-terms",
            trust(TrustCommand::SetTerms(Digest([3; 32]), terms())),
        ),
        (
            "set-owner",
            trust(TrustCommand::SetOwner(VENDOR, Some("ann".into()))),
        ),
        (
            "set-probation",
            trust(TrustCommand::SetProbation(VENDOR, Some(300))),
        ),
    ] {
        let command = SessionCommand::Admin(Box::new(command));
        assert_eq!(command.level(), 7, "{name}");
        let command = Command::InSession {
            session: SESSION,
            sequence: 300,
            command,
        };
        check(name, &command);
    }
}

#[test]
fn queries() {
    let what_if = WhatIf {
        class: limited(),
        bytes: 300,
        without: vec![VENDOR],
    };
    let place = ChunkLocation {
        blob: crate::BLOB,
        index: 7,
    };
    for (name, query) in [
        ("trust-vendors", TrustQuery::Vendors),
        ("trust-what-if", TrustQuery::WhatIf(Box::new(what_if))),
        ("trust-selections", TrustQuery::Selections(vec![place])),
    ] {
        let query = Query::Trust(query);
        check(name, &query);
    }
    let selection = Selection {
        others: vec![(Verdict::Owner, 3), (Verdict::Probation, 2)],
        ..Selection::default()
    };
    for (name, response) in [
        ("trust-vendors", QueryResponse::Trust(vec![(VENDOR, TRUST)])),
        (
            "trust-selections",
            QueryResponse::Selections(vec![vec![selection]]),
        ),
    ] {
        check(
            name,
            &QueryReply {
                index: 70_000,
                response,
            },
        );
    }
}
