//! Operations of select.

use super::operation::Operation;
use crate::api::s3::route::Verb::Post;

pub(super) const OPERATIONS: &[Operation] =
    &[Operation::new("SelectObjectContent", Post.object(&["select"]))];
