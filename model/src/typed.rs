//! Pairs each query and command with the type of its response.
//!
//! On the wire, a request is a variant of one enum and its response is a variant of another, so their types do
//! not show which belong together. The tables in this module declare that once. Each row generates a struct
//! with the fields of its variant, in a module that is named for the enum: `query::Users` for `Query::Users`,
//! and `lock_command::Change` for `LockCommand::Change`. The structs are never encoded.
//!
//! A function that is generic over [`Request`] is compiled once per row. It should only convert the request,
//! call a function that is not generic, and convert the response.

mod commands;
mod queries;

use crate::command::{Command, SessionCommand};
use crate::query::{Query, QueryResponse};
use crate::reply::Reply;

pub use commands::*;
pub use queries::*;

/// An enum of requests, with the enum of their responses.
pub trait Message {
    type Response;
}

impl Message for Query {
    type Response = QueryResponse;
}

impl Message for Command {
    type Response = Reply;
}

impl Message for SessionCommand {
    type Response = Reply;
}

/// A request that is sent as an `M`.
pub trait Request<M: Message> {
    type Response;

    fn into_message(self) -> M;

    /// # Errors
    /// Fails if the response belongs to another kind of request.
    fn extract(response: M::Response) -> Result<Self::Response, UnexpectedResponse>;
}

/// A response does not match its request, whose name this contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unexpected internal response (request: {0})")]
pub struct UnexpectedResponse(pub &'static str);

/// Declares the requests of one enum. The first line shows how that enum is wrapped in a [`Message`], and the
/// second how the enum of its responses is unwrapped. A row is `Variant fields -> Type = pattern => value;`.
macro_rules! requests {
    (
        mod $module:ident: $requests:ident in $message:ident, $request:ident => $wrapped:expr;
        returns $responses:ident, $outer:pat => $inner:expr;
        $(
            $(#[$doc:meta])*
            $name:ident $(($($item:ident: $item_type:ty),+))? $({ $($field:ident: $field_type:ty),+ })?
            -> $response:ty = $($variant:ident $(($($items:tt)+))? $({ $($fields:tt)+ })? => $value:expr),+;
        )+
    ) => {
        #[allow(clippy::wildcard_imports, reason = "the rows use the imports of their file")]
        pub mod $module {
            use super::*;
            use $crate::typed::{Message, Request, UnexpectedResponse};
            $(
                requests!(@struct $(#[$doc])* $name $(($(pub $item_type),+))? $({ $(pub $field: $field_type),+ })?);

                impl Request<$message> for $name {
                    type Response = $response;

                    fn into_message(self) -> $message {
                        let Self $(($($item),+))? $({ $($field),+ })? = self;
                        let $request = $requests::$name $(($($item),+))? $({ $($field),+ })?;
                        $wrapped
                    }

                    #[allow(unreachable_patterns, reason = "some enums are not wrapped, or have one variant")]
                    fn extract(
                        response: <$message as Message>::Response,
                    ) -> Result<Self::Response, UnexpectedResponse> {
                        let error = UnexpectedResponse(concat!(stringify!($requests), "::", stringify!($name)));
                        let response = match response {
                            $outer => $inner,
                            _ => return Err(error),
                        };
                        match response {
                            $($responses::$variant $(($($items)+))? $({ $($fields)+ })? => Ok($value),)+
                            _ => Err(error),
                        }
                    }
                }
            )+
        }
    };
    (@struct $(#[$doc:meta])* $name:ident { $($fields:tt)+ }) => { $(#[$doc])* pub struct $name { $($fields)+ } };
    (@struct $(#[$doc:meta])* $name:ident $($items:tt)?) => { $(#[$doc])* pub struct $name $($items)?; };
}
use requests;

#[cfg(test)]
mod tests {
    use super::grants_query::HasUser;
    use super::{QueryResponse, Request as _, UnexpectedResponse};
    use crate::namespace::grants::GrantsResponse;

    #[test]
    fn rejects_response_to_another_request() {
        let grants = |response| QueryResponse::Grants(Box::new(response));
        assert_eq!(HasUser::extract(grants(GrantsResponse::HasUser(true))), Ok(true));
        for other in [
            grants(GrantsResponse::AccountBlock(None)),
            QueryResponse::Bucket(None),
        ] {
            assert_eq!(
                HasUser::extract(other),
                Err(UnexpectedResponse("GrantsQuery::HasUser"))
            );
        }
    }
}
