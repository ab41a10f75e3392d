//! Open sets of names: agents, causes and symptoms. Each has built-in names and accepts others.

use serde::de::{EnumAccess, VariantAccess as _, Visitor};
use std::fmt;

/// Maximum length of a name, in bytes.
pub const NAME_BYTES_MAX: usize = 32;

/// A name that is not built in. It is stored inline, so that the types that hold it are `Copy`.
/// Only their constructors create one, so a built-in name always has its own variant.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name([u8; NAME_BYTES_MAX]);

impl Name {
    pub(crate) const fn new(text: &str) -> Option<Self> {
        let text = text.as_bytes();
        if text.is_empty() || text.len() > NAME_BYTES_MAX || !text[0].is_ascii_lowercase() {
            return None;
        }
        // Zeros fill the rest, so that names sort like their texts.
        let mut bytes = [0; NAME_BYTES_MAX];
        let mut at = 0;
        while at < text.len() {
            if !matches!(text[at], b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-') {
                return None;
            }
            bytes[at] = text[at];
            at += 1;
        }
        Some(Self(bytes))
    }

    /// Like `==`, which a `const fn` cannot use.
    pub(crate) const fn is(&self, text: &str) -> bool {
        self.as_str().eq_ignore_ascii_case(text)
    }

    #[must_use]
    pub const fn as_str(&self) -> &str {
        let mut text: &[u8] = &self.0;
        while let [rest @ .., 0] = text {
            text = rest;
        }
        match std::str::from_utf8(text) {
            Ok(text) => text,
            Err(_) => unreachable!(),
        }
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// A text that cannot be the name of an agent, a cause or a symptom.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text:.80}` is no valid name for {what}: use up to {NAME_BYTES_MAX} lower-case letters, \
     digits, `_` and `-`, and begin with a letter, as in `{example}`"
)]
pub struct NameError {
    pub(crate) text: String,
    pub(crate) what: &'static str,
    pub(crate) example: &'static str,
}

/// Reads a name in every spelling that serde allows for a variant, because a log may contain any.
pub(crate) struct AnyVariant;

impl<'de> Visitor<'de> for AnyVariant {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<String, A::Error> {
        let (name, variant) = data.variant()?;
        variant.unit_variant().map(|()| name)
    }
}

/// Defines an enum of built-in names, followed by `Named` for all others.
///
/// JSON holds the name. Binary formats hold the variant's position, so the list of variants is
/// final: a later built-in name is a constant made with `named`.
macro_rules! open_names {
    (
        $(#[doc = $doc:literal])*
        $type:ident, $what:literal { $($(#[$meta:meta])* $variant:ident = $text:literal,)* }
    ) => {
        $(#[doc = $doc])*
        #[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $($(#[$meta])* $variant,)*
            /// Any other name. [`Self::named`] and `parse` create it.
            Named($crate::name::Name),
        }

        impl $type {
            /// The built-in names.
            pub const ALL: [Self; [$($text),*].len()] = [$(Self::$variant),*];

            /// Returns the value with this name. Use `parse` for a name that is not a literal.
            ///
            /// # Panics
            /// Panics if the name is not valid. In a constant, that is a compile error.
            #[must_use]
            pub const fn named(text: &str) -> Self {
                Self::from_name(text).expect("a name has up to 32 of a-z, 0-9, `_` and `-`")
            }

            const fn from_name(text: &str) -> Option<Self> {
                match $crate::name::Name::new(text) {
                    $(Some(name) if name.is($text) => Some(Self::$variant),)*
                    Some(name) => Some(Self::Named(name)),
                    None => None,
                }
            }

            /// Returns the name, as JSON and the command line spell it.
            #[must_use]
            pub const fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)*
                    Self::Named(name) => name.as_str(),
                }
            }

            /// Returns true if the name is one of [`Self::ALL`], which releases without the
            /// registry of agents can read too.
            #[must_use]
            pub const fn is_built_in(&self) -> bool {
                !matches!(self, Self::Named(_))
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl std::str::FromStr for $type {
            type Err = $crate::name::NameError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::from_name(text).ok_or_else(|| $crate::name::NameError {
                    text: text.to_owned(),
                    what: $what,
                    example: [$($text),*][0],
                })
            }
        }

        impl schemars::JsonSchema for $type {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({
                    "description": concat!($($doc),*).trim(),
                    "type": "string",
                    "pattern": "^[a-z][a-z0-9_-]{0,31}$",
                    "examples": [$($text),*],
                })
            }
        }

        const _: () = {
            use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

            #[derive(Serialize, Deserialize)]
            enum ByPosition {
                $($variant,)*
                Named(String),
            }

            impl Serialize for $type {
                fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    if serializer.is_human_readable() {
                        return serializer.serialize_str(self.as_str());
                    }
                    match self {
                        $(Self::$variant => ByPosition::$variant,)*
                        Self::Named(name) => ByPosition::Named(name.as_str().to_owned()),
                    }
                    .serialize(serializer)
                }
            }

            impl<'de> Deserialize<'de> for $type {
                fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    let text = if deserializer.is_human_readable() {
                        deserializer.deserialize_enum(stringify!($type), &[], $crate::name::AnyVariant)?
                    } else {
                        match ByPosition::deserialize(deserializer)? {
                            $(ByPosition::$variant => return Ok(Self::$variant),)*
                            ByPosition::Named(text) => text,
                        }
                    };
                    text.parse().map_err(Error::custom)
                }
            }
        };
    };
}
pub(crate) use open_names;

#[cfg(test)]
mod tests {
    use crate::cause::Cause;

    #[test]
    fn a_built_in_name_has_one_value_and_other_names_sort_after_it() {
        const OTHER: Cause = Cause::named("a-b_1");
        assert_eq!(Cause::named("memory_leak"), Cause::MemoryLeak);
        let causes = [Cause::SuspiciousWorkload, Cause::named("a"), OTHER];
        assert!(causes.is_sorted());
        let json = r#"["suspicious_workload","a","a-b_1"]"#;
        assert_eq!(serde_json::to_string(&causes).unwrap(), json);
        assert_eq!(serde_json::from_str::<[Cause; 3]>(json).unwrap(), causes);
        let as_map = serde_json::from_str::<Cause>(r#"{"crash_loop":null}"#);
        assert_eq!(as_map.unwrap(), Cause::CrashLoop);
    }

    #[test]
    fn an_invalid_name_is_refused_with_the_rule() {
        assert!("x".repeat(32).parse::<Cause>().is_ok());
        for text in ["", "Leak", "1a", "a.b", "a b", "a\0", "é", &"x".repeat(33)] {
            let error = serde_json::from_value::<Cause>(text.into()).unwrap_err();
            assert!(error.to_string().contains("no valid name for a cause"));
        }
    }
}
