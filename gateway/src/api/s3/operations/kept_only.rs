//! Features of S3 that nothing here has and nothing sets. Tools ask every bucket for them: a question is answered as S3 answers it
//! where the feature was never set. Setting one is refused.

use super::operation::Here::Partly;
use super::operation::{Handler, Operation, Work, answer_bodiless};
use crate::api::s3::Reply;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::Get;
use crate::api::s3::xml::XmlWriter;
use crate::policy::Action;
use Outcome::{Absent, Empty, EmptyList};

/// The row of a question about such a feature.
macro_rules! never_set {
    ($name:literal, $route:expr, $action:expr, $outcome:expr, $here:literal) => {
        Operation {
            here: Partly($here),
            work: Work::Handler(&Handler {
                read: BucketRequest::read,
                needs: |it| Needs::of_bucket($action, &it.bucket),
                perform: |call, body, it| answer_bodiless(body, $outcome.answer(call, &it.bucket)),
            }),
            ..Operation::new($name, $route)
        }
    };
}

#[rustfmt::skip]
pub(super) const METRICS_OPERATIONS: &[Operation] = &[
    never_set!("GetBucketAccelerateConfiguration", Get.bucket(&["accelerate"]), Action::GetAccelerateConfiguration, Empty("AccelerateConfiguration"), "as never set: an empty element"),
    never_set!("GetBucketAnalyticsConfiguration", Get.bucket(&["analytics"]).with("id"), Action::GetAnalyticsConfiguration, NO_SUCH, "as never set: NoSuchConfiguration"),
    never_set!("GetBucketIntelligentTieringConfiguration", Get.bucket(&["intelligent-tiering"]).with("id"), Action::GetIntelligentTieringConfiguration, NO_SUCH, "as never set: NoSuchConfiguration"),
    never_set!("GetBucketMetricsConfiguration", Get.bucket(&["metrics"]).with("id"), Action::GetMetricsConfiguration, NO_SUCH, "as never set: NoSuchConfiguration"),
    never_set!("ListBucketAnalyticsConfigurations", Get.bucket(&["analytics"]), Action::GetAnalyticsConfiguration, EmptyList("ListBucketAnalyticsConfigurationResult"), "as never set: an empty list"),
    never_set!("ListBucketIntelligentTieringConfigurations", Get.bucket(&["intelligent-tiering"]), Action::GetIntelligentTieringConfiguration, EmptyList("ListBucketIntelligentTieringConfigurationsOutput"), "as never set: an empty list"),
    never_set!("ListBucketMetricsConfigurations", Get.bucket(&["metrics"]), Action::GetMetricsConfiguration, EmptyList("ListMetricsConfigurationsResult"), "as never set: an empty list"),
];

const NO_SUCH: Outcome = Absent(ErrorCode::NoSuchConfiguration);

/// What an operation on such a feature comes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// An element without content.
    Empty(&'static str),
    /// A list without entries.
    EmptyList(&'static str),
    Absent(ErrorCode),
}

impl Outcome {
    /// The answer, if the bucket is there.
    async fn answer(self, call: &Call<'_>, bucket: &str) -> Result<Reply> {
        call.bucket(bucket).await?;
        match self {
            Self::Empty(root) => Ok(shown(root, |_| ())),
            Self::EmptyList(root) => Ok(shown(root, |xml| xml.boolean("IsTruncated", false))),
            Self::Absent(code) => Err(S3Error::from(code).with("BucketName", bucket)),
        }
    }
}

fn shown(root: &str, content: impl FnOnce(&mut XmlWriter)) -> Reply {
    Reply::xml(XmlWriter::document(root, content))
}
pub(super) const ACCELERATE_OPERATIONS: &[Operation] = &[];
pub(super) const ANALYTICS_OPERATIONS: &[Operation] = &[];
pub(super) const TIERING_OPERATIONS: &[Operation] = &[];
