//! Listings and pagination. A marker is the hex-encoded sort key at which the next page starts, so entries
//! that are added or removed between pages do not shift the others.

use super::arn::{Arn, arn};
use super::call::Call;
use super::error::Result;
use super::parameters::must;
use super::views::{self, element};
use bytes::Bytes;
use ullage_gateway_core::data::settings::BuiltinPolicy;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{
    Detail, Entity, EntityRow, Kind, Link, Listing, PAGE_ENTITIES_MAX, PolicyDetail, PolicyName,
};
use ullage_model::typed::identity_query;
use ullage_s3_protocol::xml::XmlWriter;

/// The first byte of the sort keys of built-in policies. No name starts with it, so they sort after the
/// account's own policies.
const BUILTIN: u8 = 0xff;

/// The resources of an account that an action lists.
#[derive(Clone, Copy, Debug)]
pub(super) enum ListTarget {
    Entities(Kind),
    Policies,
    Providers,
    /// An always empty list with this element name.
    EmptyList(&'static str),
}

/// The page that a request asks for.
pub(super) struct Paging<'a> {
    from: Bytes,
    limit: usize,
    pub(super) path_prefix: &'a str,
}

/// The entities on a page, and the start of the next page.
type Page = (Vec<Entity>, Option<Bytes>);

impl<'a> Paging<'a> {
    /// A page may be shorter than `MaxItems`, as at Amazon.
    pub(super) fn of(call: &'a Call<'_>) -> Result<Self> {
        let parameters = &call.parameters;
        let from = hex::decode(parameters.text("Marker", 0..=1024)?.unwrap_or_default());
        Ok(Self {
            from: from
                .map_err(|_| must("Marker", "be a marker from a previous response"))?
                .into(),
            limit: parameters
                .number("MaxItems", 1..=1000)?
                .map_or(PAGE_ENTITIES_MAX, |it| PAGE_ENTITIES_MAX.min(it as usize)),
            path_prefix: parameters.text("PathPrefix", 0..=512)?.unwrap_or("/"),
        })
    }

    /// Returns the requested page of the entities that match `is_wanted`.
    pub(super) async fn entities(
        &self,
        call: &Call<'_>,
        listing: Listing,
        is_wanted: &(dyn Fn(&Entity) -> bool + Sync),
    ) -> Result<Page> {
        let (mut found, mut from) = (Vec::new(), self.from.clone());
        loop {
            let query = identity_query::List {
                account: call.user.account(),
                listing: listing.clone(),
                path_prefix: self.path_prefix.to_owned(),
                from,
                limit: self.limit.saturating_sub(found.len()),
            };
            let (page, next) = call.store.query(query).await?;
            found.extend(page.into_iter().filter(is_wanted));
            match next {
                Some(next) if found.len() < self.limit => from = next,
                next => return Ok((found, next)),
            }
        }
    }
}

/// Builds a response with one page of an in-memory list. Each member is paired with its sort key.
pub(super) fn paged<T>(
    call: &Call<'_>,
    name: &str,
    all: impl IntoIterator<Item = (String, T)>,
    write: impl Fn(&mut XmlWriter, T),
) -> Result<String> {
    let paging = Paging::of(call)?;
    let mut all: Vec<_> = all
        .into_iter()
        .filter(|(key, _)| key.as_bytes() >= &paging.from[..])
        .collect();
    all.sort_by(|(one, _), (other, _)| one.cmp(other));
    let mut rest = all.into_iter();
    Ok(call.response(|xml| {
        views::members(
            xml,
            name,
            rest.by_ref().take(paging.limit).map(|(_, it)| it),
            write,
        );
        views::marker(xml, rest.next().as_ref().map(|(key, _)| key.as_bytes()));
    }))
}

pub(super) fn empty(call: &Call<'_>, name: &str) -> String {
    call.response(|xml| write_page(xml, name, &Page::default()))
}

pub(super) fn write_page(xml: &mut XmlWriter, name: &str, (entities, next): &Page) {
    views::members(xml, name, entities, views::entity);
    views::marker(xml, next.as_deref());
}

pub(super) async fn list(call: &Call<'_>, target: ListTarget) -> Result<String> {
    let paging = Paging::of(call)?;
    let kind = match target {
        ListTarget::Entities(kind) => kind,
        ListTarget::Policies => Kind::Policy,
        ListTarget::Providers => Kind::Provider,
        ListTarget::EmptyList(name) => return call.authorize("*", &call.facts()).map(|()| empty(call, name)),
    };
    let resource = Arn {
        account: Some(call.user.account()),
        kind,
        path: paging.path_prefix,
        name: "",
    };
    call.authorize(&resource.to_string(), &call.facts())?;
    let page = match kind {
        Kind::Policy => policies(call, &paging).await?,
        _ => paging.entities(call, Listing::Kind(kind), &|_| true).await?,
    };
    Ok(call.response(|xml| match kind {
        // All providers fit on one page.
        Kind::Provider => views::members(xml, "OpenIDConnectProviderList", &page.0, |xml, it| {
            xml.text("Arn", &arn(&it.row))
        }),
        Kind::Policy => write_page(xml, "Policies", &page),
        _ => write_page(xml, &format!("{}s", element(kind)), &page),
    }))
}

type LinkTo = fn(PolicyName) -> Link;

/// Returns the kind of link that `PolicyUsageFilter` selects for finding the entities that use a policy.
pub(super) fn usage(call: &Call<'_>) -> Result<Option<LinkTo>> {
    Ok(
        match call
            .parameters
            .choice("PolicyUsageFilter", &["PermissionsPolicy", "PermissionsBoundary"])?
        {
            Some("PermissionsPolicy") => Some(Link::Attached),
            Some(_) => Some(Link::Bounded),
            None => None,
        },
    )
}

async fn policies(call: &Call<'_>, paging: &Paging<'_>) -> Result<Page> {
    let scope = call.parameters.choice("Scope", &["All", "AWS", "Local"])?;
    let (only_attached, usage) = (call.parameters.flag("OnlyAttached")?, usage(call)?);
    let is_wanted = |it: &Entity| match usage.map(|link| link(it.row.policy_name())) {
        Some(Link::Bounded(_)) => it.boundary_of > 0,
        Some(_) => it.attached_to > 0,
        None => !only_attached || it.attached_to > 0 || it.boundary_of > 0,
    };
    let (mut found, next) = match scope {
        Some("AWS") => Page::default(),
        _ => {
            paging
                .entities(call, Listing::Kind(Kind::Policy), &is_wanted)
                .await?
        }
    };
    if next.is_some() || scope == Some("Local") || !"/".starts_with(paging.path_prefix) {
        return Ok((found, next));
    }
    for policy in BuiltinPolicy::ALL {
        let key = Bytes::from([&[BUILTIN][..], policy.name.as_bytes()].concat());
        if key < paging.from {
            continue;
        }
        if found.len() >= paging.limit {
            return Ok((found, Some(key)));
        }
        found.extend(Some(builtin(call, policy).await?).filter(is_wanted));
    }
    Ok((found, None))
}

/// Returns a built-in policy as an entity, with its usage counts in the caller's account.
pub(super) async fn builtin(call: &Call<'_>, policy: &BuiltinPolicy) -> Result<Entity> {
    let name = PolicyName::Builtin(policy.name.to_owned());
    // Derive the ID from the name, so that it is stable across releases.
    let [high, middle, low, ..] = *blake3::hash(policy.name.as_bytes()).as_bytes();
    let id = UserId(AccountId::ANONYMOUS.root().0 | u64::from(u32::from_be_bytes([0, high, middle, low])));
    let created = call.store.first_date().await?;
    let detail = Detail::Policy(PolicyDetail::new(policy.document(), created));
    Ok(Entity {
        attached_to: count(call, Link::Attached(name.clone())).await?,
        boundary_of: count(call, Link::Bounded(name)).await?,
        ..EntityRow::new(id, policy.name, created, detail).into()
    })
}

async fn count(call: &Call<'_>, link: Link) -> Result<u64> {
    let query = identity_query::Count(call.user.account(), link);
    Ok(call.store.query(query).await?)
}
