//! Object keys, KMS keys and KEK rotation.

use crate::namespace::key;
use crate::{BLOB, SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::ids::{AccountId, BucketId, KekId, KmsKeyId, UserId, VersionId, VersionName};
use ullage_model::namespace::encryption::kek::{KekAnnouncement, KekHistory, KekStatus, SwitchKek};
use ullage_model::namespace::encryption::kms::{KmsKey, KmsKeyName, KmsMaterial};
use ullage_model::namespace::encryption::rewrap::{
    Cursor, RewrapPage, RewrapProgress, RewrappedPage, Subject, Table,
};
use ullage_model::namespace::encryption::{
    EncryptionCommand, EncryptionQuery, EncryptionResponse, UpdateEncryption,
};
use ullage_model::namespace::request::{Actor, BucketRef, ObservedVersion};
use ullage_model::namespace::rows::VersionLabel;
use ullage_model::namespace::rows::{
    Content, KmsEncryption, Metadata, ObjectEncryption, VersionEntry, VersionRow,
};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{EncryptionProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const ID: KmsKeyId = KmsKeyId([9; 16]);
const KEK: KekId = KekId(1 << 61);
const VERSION: VersionId = VersionId {
    order: 70_000,
    random: 5,
};

fn kms_key() -> KmsKey {
    KmsKey {
        id: ID,
        account: AccountId(3),
        alias: "payroll".to_owned(),
        enabled: true,
        version: 2,
        created: WallTime(1_797_928_200_000),
    }
}

fn kms() -> KmsEncryption {
    KmsEncryption {
        key: ID,
        version: 2,
        name: "payroll".to_owned(),
        context: "e30=".to_owned(),
        bucket_key: true,
        object_key: Bytes::from("wrapped"),
    }
}

fn cursor() -> Cursor {
    Cursor {
        table: Table::Manifests,
        after: Some(Bytes::from("p1")),
    }
}

fn progress() -> RewrapProgress {
    RewrapProgress {
        kek: KEK,
        cursor: Some(cursor()),
        pass: 2,
        repeat: true,
        rows: 300,
        damaged: 4,
        rewrapped: 70_000,
    }
}

fn history() -> KekHistory {
    KekHistory {
        current: KEK,
        earlier: vec![(KekId(7), key())],
    }
}

#[test]
fn rows() {
    check("sample", &ID);
    check("sample", &kms_key());
    check(
        "sample",
        &KmsMaterial {
            key: ID,
            material: key(),
        },
    );
    check("sample", &history());
    check(
        "sample",
        &KekAnnouncement {
            session: SESSION,
            kek: KEK,
        },
    );
    check("sample", &progress());
    let customer = ObjectEncryption::Customer {
        object_key: Bytes::from("wrapped"),
    };
    for (name, encryption) in [("sse-c", customer), ("sse-kms", ObjectEncryption::Kms(kms()))] {
        let mut metadata = Metadata::default();
        metadata.change_extras(|extras| extras.encryption = Some(encryption));
        let row = VersionRow {
            version: VERSION,
            label: VersionLabel::Generated,
            creator: UserId(4),
            bytes: 0,
            etag: Etag::Md5([1; 16]),
            modified: WallTime(300),
            class: "STANDARD".to_owned(),
            metadata,
            checksum: None,
            content: Content::Empty,
        };
        check(name, &VersionEntry::Object(Box::new(row)));
    }
}

#[test]
fn commands_and_rejections() {
    let update = UpdateEncryption {
        actor: Actor {
            user: UserId(4),
            settings_version: 5,
        },
        bucket: BucketRef {
            bucket: BucketId(6),
            settings_version: 7,
        },
        key: "key".to_owned(),
        version: Some(VersionName::Null),
        seen: ObservedVersion {
            version: VERSION,
            tags: Vec::new(),
        },
        from: None,
        to: kms(),
        now: WallTime(300),
    };
    let switch = SwitchKek {
        from: KEK,
        wrapped: key(),
        check_value: Bytes::from("check"),
    };
    let page = RewrappedPage {
        before: progress(),
        rows: vec![(Bytes::from("p2"), vec![(key(), key())])],
        damaged: 1,
        scanned: 300,
        next: None,
    };
    for (name, command) in [
        ("create-kms-key", EncryptionCommand::CreateKey(kms_key(), key())),
        ("rotate-kms-key", EncryptionCommand::RotateKey(ID, key())),
        ("enable-kms-key", EncryptionCommand::SetKeyEnabled(ID, true)),
        (
            "update-encryption",
            EncryptionCommand::UpdateObject(Box::new(update)),
        ),
        ("announce-kek", EncryptionCommand::AnnounceKek(Some(KEK))),
        ("switch-kek", EncryptionCommand::SwitchKek(switch)),
        ("rewrap", EncryptionCommand::Rewrap(Box::new(page))),
    ] {
        let command = SessionCommand::Encryption(Box::new(command));
        check(
            name,
            &Command::InSession {
                session: SESSION,
                sequence: 300,
                command,
            },
        );
    }
    for (name, problem) in [
        ("no-such-kms-key", EncryptionProblem::NoSuchKey("a".to_owned())),
        ("kms-key-exists", EncryptionProblem::KeyExists("a".to_owned())),
        (
            "gateway-lacks-kek",
            EncryptionProblem::GatewayLacksKek("a".to_owned()),
        ),
        ("rotation-overtaken", EncryptionProblem::Overtaken),
    ] {
        check(name, &Reply::Refused(Rejection::Encryption(problem)));
    }
}

#[test]
fn queries_and_responses() {
    let alias = KmsKeyName::Alias(AccountId(3), "payroll".to_owned());
    let status = KekStatus {
        gateways: vec![("gateway".to_owned(), Some(KEK))],
        progress: Some(progress()),
    };
    let subjects = [
        Subject::Blob(BLOB),
        Subject::Secret("AK".to_owned()),
        Subject::KmsKey(ID),
    ];
    let page = RewrapPage {
        rows: vec![(Bytes::from("p2"), subjects.map(|it| (it, key())).into())],
        scanned: 300,
        next: Some(cursor()),
    };
    for (name, query, response) in [
        (
            "kms-key",
            EncryptionQuery::Key(alias, Some(2)),
            EncryptionResponse::Key(Some((kms_key(), key()))),
        ),
        (
            "kms-keys",
            EncryptionQuery::Keys,
            EncryptionResponse::Keys(vec![kms_key()]),
        ),
        (
            "kek-history",
            EncryptionQuery::KekHistory,
            EncryptionResponse::KekHistory(Some(history())),
        ),
        (
            "kek-status",
            EncryptionQuery::KekStatus,
            EncryptionResponse::KekStatus(status),
        ),
        (
            "to-rewrap",
            EncryptionQuery::ToRewrap(KEK, cursor()),
            EncryptionResponse::ToRewrap(page),
        ),
    ] {
        check(name, &Query::Encryption(query));
        check(
            name,
            &QueryReply {
                index: 70_000,
                response: QueryResponse::Encryption(Box::new(response)),
            },
        );
    }
}
