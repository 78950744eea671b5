//! Looks up storage classes, and simulates their placement.

use super::Store;
use crate::error::Error;
use ullage_model::fat::rows::ClassRow;
use ullage_model::fat::what_if::{Prediction, WhatIf};
use ullage_model::typed::trust_query;

impl Store {
    /// Returns all classes that have been defined.
    pub async fn classes(&self) -> Result<Vec<ClassRow>, Error> {
        self.refresh().await?;
        let view = self.view();
        Ok(view
            .classes
            .values()
            .filter(|class| !view.undefined_classes.contains(&class.name.as_str()))
            .map(|class| ClassRow::clone(class))
            .collect())
    }

    /// Returns the defined or built-in class called `name`.
    pub async fn class(&self, name: &str) -> Result<Option<ClassRow>, Error> {
        self.refresh().await?;
        Ok(self.view().classes.get(name).map(|class| ClassRow::clone(class)))
    }

    /// Simulates a placement without storing anything.
    ///
    /// # Errors
    /// `Rejected` if the class is invalid.
    pub async fn what_if(&self, request: WhatIf) -> Result<Prediction, Error> {
        let result = self.query(trust_query::WhatIf(Box::new(request))).await?;
        Ok(*result?)
    }
}
