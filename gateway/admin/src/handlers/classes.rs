//! Storage classes, which are the placement rules for chunks.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::classes::{
    Class, DeleteClass, DeletedClass, ListClasses, SetClass, UpdateClass, WrittenLayout,
};
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway_core::cluster::session::ClusterView;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::layout::Layout;
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_s3_protocol::limits::STORAGE_CLASS_BYTES_MAX;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListClasses => list),
    handler!(SetClass => set),
    handler!(UpdateClass => update),
    handler!(DeleteClass => delete),
];

async fn list(call: &Call, _: ListClasses) -> Result<Vec<Class>> {
    let rows = call.store.classes().await?;
    let view = call.store.view();
    let off_site = call.store.off_site().await?.classes;
    let class = |row: ClassRow| Class {
        off_site: off_site.contains(&row.name),
        written_as: narrowed(&row, &view),
        ..row.into()
    };
    Ok(rows.into_iter().map(class).collect())
}

/// Returns the layout that an erasure-coded class falls back to, if the vendors cannot hold its own. A vendor that has
/// only just gone offline is expected back. The gateway of a large cluster does not know all vendors.
fn narrowed(class: &ClassRow, view: &ClusterView) -> Option<WrittenLayout> {
    if class.data_shards.is_none() || view.is_partial {
        return None;
    }
    let sites = |keep: &dyn Fn(&VendorRow) -> bool| {
        let rows = view.vendors.values().map(|info| &info.row);
        view.sites(rows.filter(|row| keep(row)).map(|row| &row.vendor))
    };
    let suitable = sites(&|row| {
        matches!(row.state, VendorState::Healthy | VendorState::Stale) && placement::is_suitable(class, row)
    });
    let written = Layout::written(class, &suitable, &sites(&|row| row.state != VendorState::Revoked))?;
    (written != Layout::of(class)).then_some(WrittenLayout {
        data_shards: written.data,
        parity_shards: written.parity,
    })
}

async fn set(call: &Call, SetClass { name, body: rule }: SetClass) -> Result<Class> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    if name.is_empty() || name.len() > STORAGE_CLASS_BYTES_MAX || !name.bytes().all(valid) {
        return Err(AdminError::invalid(format!(
            "a class name must be 1 to {STORAGE_CLASS_BYTES_MAX} characters long and contain only letters, digits, _ and -"
        )));
    }
    let has_owner_limit = rule.max_copies_per_owner.is_some();
    let mut row = rule.into_row(name)?;
    if !has_owner_limit {
        let stored = call.store.class(&row.name).await?;
        row.bounds.max_copies_per_owner = stored.and_then(|it| it.bounds.max_copies_per_owner);
    }
    call.store
        .administer(AdminCommand::SetClass(Box::new(row.clone())))
        .await?;
    let rows = call.store.classes().await?;
    let set = rows.into_iter().find(|known| known.name == row.name);
    with_off_site(call, set.unwrap_or(row)).await
}

async fn with_off_site(call: &Call, row: ClassRow) -> Result<Class> {
    Ok(Class {
        off_site: call.store.off_site().await?.classes.contains(&row.name),
        ..row.into()
    })
}

async fn update(call: &Call, UpdateClass { name, body }: UpdateClass) -> Result<Class> {
    let (redundancy, off_site) = (body.redundancy()?, body.off_site);
    let mut changes = body.changes()?;
    if let Some(redundancy) = redundancy {
        let stored = call.store.class(&name).await?;
        let is_converted = stored.is_some_and(|it| Redundancy::of(&it).needs_conversion_to(redundancy));
        // A write quorum that was chosen for one layout has a different meaning in another.
        if is_converted && !changes.iter().any(|it| matches!(it, ClassChange::WriteQuorum(_))) {
            changes.push(ClassChange::WriteQuorum(None));
        }
    }
    if !changes.is_empty() {
        let line = AuditLine::new(|outcome| {
            info!(target: AUDIT, user = call.name, class = name, ?changes, outcome, "class update");
        });
        let command = AdminCommand::UpdateClass(name.clone(), changes.clone());
        let updated = async { Ok(call.store.administer(command).await?) };
        line.during(updated, |error: &AdminError| error.code).await?;
    }
    if let Some(is_covered) = off_site {
        super::off_site::change(call, OffSiteCommand::SetClass(name.clone(), is_covered)).await?;
    }
    let row = call.store.class(&name).await?;
    let deleted = || AdminError::not_found(format!("class {name} was deleted after this update"));
    with_off_site(call, row.ok_or_else(deleted)?).await
}

/// Deletes an unused class. In a large store, one request may only make progress towards that.
async fn delete(call: &Call, DeleteClass { name }: DeleteClass) -> Result<DeletedClass> {
    let deleted = call.store.delete_class(&name).await?;
    if deleted {
        info!(target: AUDIT, user = call.name, class = name, outcome = "done", "class deletion");
    }
    Ok(DeletedClass { name, deleted })
}
