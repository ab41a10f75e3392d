//! A deserializer that knows the path of the key it reads. It handles sections and lists itself,
//! and leaves all other values to the YAML parser.

use super::{MISTAKES_MAX, Mistake};
use picket_core::config::Span;
use serde::Deserializer;
use serde::de::value::MapDeserializer;
use serde::de::{
    DeserializeSeed, Error, IgnoredAny, IntoDeserializer as _, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;
use serde_saphyr::Spanned;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// What the passes over one file have found so far.
pub(super) struct Progress {
    pub lines: BTreeMap<String, usize>,
    pub mistakes: Vec<Mistake>,
    /// Paths to read as if the file did not have them.
    pub skipped: BTreeSet<String>,
    /// The innermost path at which the current pass failed.
    pub failed: Option<String>,
    hint: fn(&str) -> Option<String>,
}

impl Progress {
    pub fn new(hint: fn(&str) -> Option<String>) -> Self {
        Self {
            lines: BTreeMap::new(),
            mistakes: Vec::new(),
            skipped: BTreeSet::new(),
            failed: None,
            hint,
        }
    }

    fn report_unknown_key(&mut self, path: &str, name: &str, line: usize, known: &[&str]) {
        if self.mistakes.len() >= MISTAKES_MAX || !self.skipped.insert(path.to_owned()) {
            return;
        }
        let distances = known
            .iter()
            .map(|known| (strsim::levenshtein(name, known), known));
        let advice = match distances
            .min()
            .filter(|(distance, _)| *distance <= (name.len() / 3).max(2))
        {
            Some((_, nearest)) => format!("the nearest known key is `{nearest}`"),
            None => (self.hint)(name)
                .unwrap_or_else(|| format!("the keys here are {}", known.join(", "))),
        };
        self.mistakes.push(Mistake {
            line: Some(line),
            key: path.to_owned(),
            why: format!("unknown key `{name}`; {advice}"),
        });
    }
}

pub(super) fn join(path: &str, key: &str) -> String {
    if path.is_empty() {
        key.to_owned()
    } else {
        format!("{path}.{key}")
    }
}

/// A deserializer or seed of serde, with the path of its value.
pub(super) struct Tracked<'a, T> {
    inner: T,
    path: &'a str,
    progress: &'a mut Progress,
}

impl<'a, T> Tracked<'a, T> {
    pub fn root(inner: T, progress: &'a mut Progress) -> Self {
        Self {
            inner,
            path: "",
            progress,
        }
    }

    fn replace<U>(self, inner: U) -> (T, Tracked<'a, U>) {
        let (path, progress) = (self.path, self.progress);
        (
            self.inner,
            Tracked {
                inner,
                path,
                progress,
            },
        )
    }
}

macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method($($argument,)* visitor)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Tracked<'_, D> {
    type Error = D::Error;

    forward! {
        deserialize_any() deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option() deserialize_unit()
        deserialize_identifier() deserialize_ignored_any() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let (yaml, visitor) = self.replace(visitor);
        yaml.deserialize_seq(List(visitor))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let (yaml, visitor) = self.replace(visitor);
        yaml.deserialize_option(Section {
            visitor,
            known: None,
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let (yaml, visitor) = self.replace(visitor);
        yaml.deserialize_option(Section {
            visitor,
            known: Some(known),
        })
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Tracked<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, yaml: D) -> Result<S::Value, D::Error> {
        let Self {
            inner: seed,
            path,
            progress,
        } = self;
        let result = if path.ends_with("_ms") {
            serde::Deserialize::deserialize(yaml).and_then(|written| {
                let ms = milliseconds(&written).map_err(Error::custom)?;
                seed.deserialize(Value::from(ms)).map_err(Error::custom)
            })
        } else {
            seed.deserialize(Tracked {
                inner: yaml,
                path,
                progress,
            })
        };
        if result.is_err() {
            progress.failed.get_or_insert_with(|| path.to_owned());
        }
        result
    }
}

fn milliseconds(written: &Value) -> Result<i64, String> {
    let ms = match written {
        Value::String(text) => Some(text.parse().or_else(|_| text.parse().map(Span::ms))?),
        other => other.as_i64(),
    };
    ms.filter(|ms| *ms >= 0).ok_or_else(|| {
        "write a duration such as `30s`, or a whole number of milliseconds from 0".into()
    })
}

struct Section<'a, V> {
    visitor: Tracked<'a, V>,
    /// `None` if the user chooses the keys.
    known: Option<&'static [&'static str]>,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Section<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a section")
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.visitor
            .inner
            .visit_map(MapDeserializer::new(std::iter::empty::<((), ())>()))
    }

    fn visit_some<D: Deserializer<'de>>(self, yaml: D) -> Result<V::Value, D::Error> {
        yaml.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        let Some(known) = self.known else {
            return self.visitor.inner.visit_map(map);
        };
        let (visitor, map) = self.visitor.replace(map);
        visitor.visit_map(Keys {
            map,
            known,
            current: String::new(),
        })
    }
}

struct Keys<'a, A> {
    map: Tracked<'a, A>,
    /// Empty for [`super::NamedSections`], which take any key.
    known: &'static [&'static str],
    /// Path of the key whose value comes next.
    current: String,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Keys<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let Tracked {
            inner: map,
            path,
            progress,
        } = &mut self.map;
        while let Some(key) = map.next_key::<Spanned<String>>()? {
            let line = key.referenced.line() as usize;
            self.current = join(path, &key.value);
            progress.lines.insert(self.current.clone(), line);
            if !self.known.is_empty() && !self.known.contains(&key.value.as_str()) {
                progress.report_unknown_key(&self.current, &key.value, line, self.known);
            } else if !progress.skipped.contains(&self.current) {
                return seed.deserialize(key.value.into_deserializer()).map(Some);
            }
            map.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.map.inner.next_value_seed(Tracked {
            inner: seed,
            path: &self.current,
            progress: self.map.progress,
        })
    }
}

struct List<'a, V>(Tracked<'a, V>);

impl<'de, V: Visitor<'de>> Visitor<'de> for List<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        let (visitor, list) = self.0.replace(list);
        visitor.visit_seq(Items { list, index: 0 })
    }
}

struct Items<'a, A> {
    list: Tracked<'a, A>,
    index: usize,
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Items<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let Tracked {
            inner: list,
            path,
            progress,
        } = &mut self.list;
        loop {
            let path = &join(path, &self.index.to_string());
            self.index += 1;
            if !progress.skipped.contains(path) {
                return list.next_element_seed(Tracked {
                    inner: seed,
                    path,
                    progress,
                });
            }
            list.next_element::<IgnoredAny>()?;
        }
    }
}
