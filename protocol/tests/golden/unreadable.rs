//! The query for objects that cannot be read, from format level 7.

use crate::check;
use crate::namespace::version;
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::namespace::rows::Content;
use ullage_model::query::{Query, QueryResponse};
use ullage_protocol::metad::QueryReply;

#[test]
fn unreadable_objects() {
    let after = Some(("photos".to_owned(), None));
    let query = Query::UnreadableObjects {
        after: after.clone(),
        limit: 1000,
    };
    check("unreadable-objects", &query);
    let object = UnreadableObject {
        bucket: "logs".to_owned(),
        key: "today".to_owned(),
        version: version(Content::Empty),
        is_lost: true,
    };
    let reply = QueryReply {
        index: 70_000,
        response: QueryResponse::UnreadableObjects(vec![object], after),
    };
    check("unreadable-objects", &reply);
}
