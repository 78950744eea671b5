//! Mixes the operator's commands with all other commands. The table's invariants check that no deleted class
//! is in use.

use crate::cluster::Cluster;
use crate::support::{STANDARD, registration};
use proptest::prelude::{Just, Strategy, any, prop, prop_oneof};
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::rows::{Terms, VendorRow};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::fat::{prices, query};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::reply::Reply;

/// The target class of lifecycle transitions.
const COLD: &str = "COLD";
/// A vendor without devices, so that its price does not affect placement.
const PRICED_VENDOR: &str = "trader";

#[derive(Clone, Debug)]
pub enum AdminAction {
    Restart { price: u64 },
    Approve { price: u64 },
    RequireApproval(bool),
    UpdateClass(Option<u64>),
    DeleteClass,
    DefineClass,
    LimitOwners(Option<u32>),
    SetOwner { vendor: u8, owner: Option<u8> },
    SetProbation { vendor: u8, audits: Option<u32> },
    SetTerms { invite: u8, terms: Terms },
}

pub fn admin_action() -> impl Strategy<Value = AdminAction> {
    prop_oneof![
        4 => (0..4_u64).prop_map(|price| AdminAction::Restart { price }),
        3 => (0..4_u64).prop_map(|price| AdminAction::Approve { price }),
        1 => any::<bool>().prop_map(AdminAction::RequireApproval),
        1 => prop::option::of(3..9_u64).prop_map(AdminAction::UpdateClass),
        3 => Just(AdminAction::DeleteClass),
        2 => Just(AdminAction::DefineClass),
    ]
}

pub fn trust_action() -> impl Strategy<Value = AdminAction> {
    prop_oneof![
        2 => prop::option::of(0..3_u32).prop_map(AdminAction::LimitOwners),
        3 => (any::<u8>(), prop::option::of(0..3_u8)).prop_map(|(vendor, owner)| AdminAction::SetOwner { vendor, owner }),
        2 => (any::<u8>(), prop::option::of(0..3_u32)).prop_map(|(vendor, audits)| AdminAction::SetProbation { vendor, audits }),
        1 => (0..4_u8, prop::option::of("[ab]?"), prop::option::of(0..3_u32)).prop_map(|(invite, owner, probation_audits)| {
            AdminAction::SetTerms { invite, terms: Terms { owner, probation_audits } }
        }),
    ]
}

impl Cluster {
    pub fn administer(&mut self, action: &AdminAction) {
        let before = self.priced_vendor().map(|row| row.characteristics.price);
        let command = match *action {
            AdminAction::Restart { price } => return self.restart_priced_vendor(before, price),
            AdminAction::DefineClass => return self.add_cold_class(),
            AdminAction::Approve { price } => AdminCommand::ApprovePrice(
                self.priced_vendor().map(|row| row.vendor).unwrap_or_default(),
                price,
            ),
            AdminAction::RequireApproval(required) => AdminCommand::RequirePriceApproval(required),
            AdminAction::UpdateClass(price) => {
                AdminCommand::UpdateClass(COLD.to_owned(), vec![ClassChange::MaxPrice(price)])
            }
            AdminAction::DeleteClass => AdminCommand::DeleteClass(COLD.to_owned()),
            AdminAction::LimitOwners(limit) => {
                AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::MaxCopiesPerOwner(limit)])
            }
            AdminAction::SetOwner { vendor, owner } => {
                let owner = owner.map(|owner| format!("owner {owner}"));
                AdminCommand::Trust(TrustCommand::SetOwner(self.pick_vendor(vendor), owner))
            }
            AdminAction::SetProbation { vendor, audits } => {
                AdminCommand::Trust(TrustCommand::SetProbation(self.pick_vendor(vendor), audits))
            }
            AdminAction::SetTerms { invite, ref terms } => {
                AdminCommand::Trust(TrustCommand::SetTerms(Digest::of(&[invite]), terms.clone()))
            }
        };
        let expected = match (action, self.submit(0, SessionCommand::Admin(Box::new(command)))) {
            (AdminAction::Approve { price }, Reply::Done) => Some(*price),
            _ => before,
        };
        assert_eq!(
            self.priced_vendor().map(|row| row.characteristics.price),
            expected
        );
    }

    fn restart_priced_vendor(&mut self, before: Option<u64>, price: u64) {
        let mut request = registration(PRICED_VENDOR, "x", Vec::new());
        request.characteristics.price = price;
        self.world.decide(&Command::RegisterVendor(request));
        let expected = match before {
            Some(before) if prices::prices(&self.world.rows).unwrap().approval_required => before.min(price),
            _ => price,
        };
        assert_eq!(self.priced_vendor().unwrap().characteristics.price, expected);
    }

    fn pick_vendor(&self, number: u8) -> VendorId {
        self.agents[usize::from(number) % self.agents.len()].vendor
    }

    fn priced_vendor(&self) -> Option<VendorRow> {
        let vendors = query::vendor_rows(&self.world.rows, query::Kinds::All).unwrap();
        vendors.into_iter().find(|row| row.name == PRICED_VENDOR)
    }
}
