//! XML input and output: a size-limited reader that supports no custom entities, and a writer. The documents
//! themselves are defined in [`super::request_xml`] and [`super::responses`].

mod element;
mod reader;
mod writer;

pub use element::Element;
pub use reader::XmlReader;
pub use writer::{DECLARATION, XmlWriter};
