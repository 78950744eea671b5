//! The gateway's part in KEK rotation. It opens its session with whichever of its keys the cluster currently
//! uses, announces the other key that it holds, and switches to that key when the cluster does.

use crate::cluster::session::{GatewayContext, Session};
use crate::cluster::session_keeper::SessionKeeper;
use crate::error::Error;
use crate::kek::Kek;
use crate::limits::SESSION_MAINTENANCE_INTERVAL;
use std::sync::Arc;
use ullage_model::command::SessionCommand;
use ullage_model::ids::KekId;
use ullage_model::namespace::encryption::EncryptionCommand;
use ullage_model::namespace::encryption::kek::KekHistory;
use ullage_model::rejection::Rejection;
use ullage_model::typed::encryption_query;
use ullage_protocol::metad::{OpenSessionReply, OpenSessionRequest};

/// Opens a session with the first key in the KEK file that the cluster accepts, and returns that key's id
/// with the reply.
pub(super) async fn open_session(
    context: &GatewayContext,
    gateway: &str,
) -> Result<(OpenSessionReply, KekId), Error> {
    let mut last_error = Error::WrongKek(context.kek.id());
    for (kek, kek_value) in context.kek.file_key_checks() {
        let request = OpenSessionRequest {
            gateway: gateway.to_owned(),
            kek,
            kek_value: kek_value.clone(),
        };
        match context.metad.open_session(request).await {
            Ok(opened) if opened.kek_value == kek_value => return Ok((opened, kek)),
            Ok(opened) => context.metad.end_session(opened.session).await?,
            Err(error) => match Error::from(error) {
                rejected @ Error::Rejected(Rejection::Invalid(_)) => last_error = rejected,
                error => return Err(error),
            },
        }
    }
    Err(last_error)
}

/// Loads the cluster's KEK history. Must be called before a session that was opened with `current` is used.
pub(super) async fn load_history(kek: &Kek, session: &Session, current: KekId) -> Result<(), Error> {
    let never_rotated = KekHistory {
        current,
        earlier: Vec::new(),
    };
    kek.adopt(
        &session
            .read(encryption_query::KekHistory)
            .await?
            .unwrap_or(never_rotated),
    )
}

/// Switches to the cluster's current KEK if it has changed.
pub(crate) async fn catch_up(kek: &Kek, session: &Session) -> Result<(), Error> {
    // Only ever switch forward, because responses can arrive out of order.
    if let Some(history) = session.read(encryption_query::KekHistory).await?
        && Some(history.current) == kek.next_id()
    {
        kek.adopt(&history)?;
        tracing::info!(kek = %history.current, "switched to the cluster's new key-encryption key");
    }
    Ok(())
}

/// Reports to the cluster which key this gateway is ready to switch to.
async fn announce(session: &Session, next: Option<KekId>) -> Result<(), Error> {
    let command = SessionCommand::Encryption(Box::new(EncryptionCommand::AnnounceKek(next)));
    session.submit(command).await.map(drop)
}

/// Announces the next key and follows the cluster's rotation until dropped. Returns at once if the KEK file
/// has only one key.
pub(crate) async fn follow_rotation(kek: Kek, keeper: Arc<SessionKeeper>) {
    if kek.file_key_checks().len() == 1 {
        return;
    }
    let mut announced = None;
    loop {
        let session = keeper.session();
        let round = async {
            if kek.next_id().is_some() {
                catch_up(&kek, &session).await?;
            }
            let next = kek.next_id();
            if announced != Some((session.id, next)) {
                announce(&session, next).await?;
                announced = Some((session.id, next));
            }
            Ok::<(), Error>(())
        };
        if !session.is_preview
            && let Err(error) = round.await
        {
            tracing::warn!(%error, "cannot synchronize the key-encryption key rotation with the cluster; will retry");
        }
        tokio::time::sleep(SESSION_MAINTENANCE_INTERVAL).await;
    }
}
