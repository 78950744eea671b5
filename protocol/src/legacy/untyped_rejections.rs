//! Encodes rejections for peers of releases before format level 7.
//!
//! A gateway or vendor may still run such a release after the cluster has been finalized, and cannot decode
//! a typed reason. It receives the reason's message in the variant that it knows. The layouts of these
//! messages are the same at all levels.

use crate::metad::{MetadError, SubmitManyReply, SubmitReply, SubmitResult};
use ullage_model::codec::{Bytes, Versioned, decode, encode};
use ullage_model::levels::REASONS_LEVEL;
use ullage_model::reply::Reply;

impl Versioned for MetadError {
    const LEVEL: u32 = REASONS_LEVEL;
    const NAME: &'static str = "MetadError";

    fn encode_older(&self, _level: u32) -> Bytes {
        encode(&render_error(self.clone()))
    }
}

impl Versioned for SubmitReply {
    const LEVEL: u32 = REASONS_LEVEL;
    const NAME: &'static str = "SubmitReply";

    fn encode_older(&self, _level: u32) -> Bytes {
        let mut message = self.clone();
        if let Reply::Refused(rejection) = message.reply {
            message.reply = Reply::Refused(rejection.rendered());
        }
        encode(&message)
    }
}

impl Versioned for SubmitManyReply {
    const LEVEL: u32 = REASONS_LEVEL;
    const NAME: &'static str = "SubmitManyReply";

    fn encode_older(&self, _level: u32) -> Bytes {
        let responses = self.responses.iter().cloned();
        let responses = responses.map(|response| response.map(render_result).map_err(render_error));
        encode(&Self {
            responses: responses.collect(),
            leader: self.leader.clone(),
        })
    }
}

fn render_error(error: MetadError) -> MetadError {
    match error {
        MetadError::Refused(rejection) => MetadError::Refused(rejection.rendered()),
        other => other,
    }
}

fn render_result(mut result: SubmitResult) -> SubmitResult {
    if let Ok(Reply::Refused(rejection)) = decode(&result.reply) {
        result.reply = encode(&Reply::Refused(rejection.rendered()));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::{MetadError, Reply, SubmitManyReply, SubmitReply, SubmitResult, encode};
    use ullage_model::codec::{Bytes, encode_at};
    use ullage_model::levels::REASONS_LEVEL;
    use ullage_model::rejection::{ClusterState, Rejection};

    fn messages(rejection: &Rejection, level: u32) -> [Bytes; 3] {
        let (reply, error) = (
            Reply::Refused(rejection.clone()),
            MetadError::Refused(rejection.clone()),
        );
        let result = SubmitResult {
            index: 7,
            reply: encode(&reply),
        };
        let batch = SubmitManyReply {
            responses: vec![Ok(result), Err(error.clone())],
            leader: None,
        };
        let single = SubmitReply {
            index: 7,
            reply,
            leader: None,
        };
        [
            encode_at(&error, level),
            encode_at(&single, level),
            encode_at(&batch, level),
        ]
    }

    #[test]
    fn only_older_peers_receive_text_instead_of_typed_reasons() {
        let typed = Rejection::from(ClusterState::NotInitialised);
        let text = messages(
            &Rejection::Cluster("not initialised yet".to_owned()),
            REASONS_LEVEL,
        );
        assert_eq!(messages(&typed, REASONS_LEVEL - 1), text);
        for (typed, text) in messages(&typed, REASONS_LEVEL).iter().zip(&text) {
            assert_ne!(typed, text);
        }
    }
}
