//! The macro that declares a struct of settings.

/// Declares a struct whose fields are settings, and implements [`Declared`](crate::Declared), `Default` and `Deserialize` for it.
///
/// ```text
/// /// Time for which requests in progress may continue.
/// ///
/// /// See [tuning](tuning.md).
/// #[setting(Seconds, standalone)]
/// pub shutdown_grace_s: u64 = 10,
/// ```
///
/// The field's name is the TOML key, and determines the flag and the variable. The first paragraph of its comment is the help
/// text. Further paragraphs appear only in `docs/reference/settings.md`, so links are relative to that file. The attribute names the
/// [`Format`](crate::Format), followed by options, which are builder methods of [`Setting`](crate::Setting). A field without
/// `= VALUE` has the default of its type. Fields that are not settings go into a block `internal { … }` after the struct.
#[macro_export]
macro_rules! settings {
    (@default) => { ::std::default::Default::default() };
    (@default $default:expr) => { $default };
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                #[setting($format:ty $(, $option:ident $(= $argument:expr)?)*)]
                pub $field:ident: $ty:ty $(= $default:expr)?,
            )+
        }
        $(internal {
            $($(#[$internal_attribute:meta])* pub $internal:ident: $internal_ty:ty,)+
        })?
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $doc])+ pub $field: $ty,)+
            $($($(#[$internal_attribute])* pub $internal: $internal_ty,)+)?
        }

        impl ::std::default::Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::settings!(@default $($default)?),)+
                    $($($internal: ::std::default::Default::default(),)+)?
                }
            }
        }

        impl $crate::Declared for $name {
            fn settings() -> Vec<$crate::Setting> {
                vec![$(
                    $crate::Setting::new::<$format, $ty>(stringify!($field), concat!($($doc, "\n"),+))
                        $(.shown_default::<$ty>($default))?
                        $(.$option($($argument)?))*
                ),+]
            }

            fn set<'de, D: ::serde::Deserializer<'de>>(
                &mut self,
                key: &str,
                value: D,
            ) -> ::std::result::Result<(), D::Error> {
                match key {
                    $(stringify!($field) => self.$field = <$format as $crate::Format<$ty>>::read(value)?,)+
                    _ => return Err(<D::Error as ::serde::de::Error>::unknown_field(key, &[])),
                }
                Ok(())
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(table: D) -> ::std::result::Result<Self, D::Error> {
                $crate::deserialize(table)
            }
        }
    };
}
