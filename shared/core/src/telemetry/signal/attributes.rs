//! A set of attributes that is cheap to create, copy, compare and send.

use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, btree_map};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

type Map = BTreeMap<String, String>;

/// A length is written in ASCII digits of this many bits, the highest first.
const DIGIT_BITS: usize = 5;
const DIGIT_MASK: u8 = (1 << DIGIT_BITS) - 1;
/// Marks each digit of a length but the last. The last one is thus a control character.
const MORE_DIGITS: u8 = 0x60;

/// The attributes of a resource or a signal. Clones share them until one of the clones is changed.
///
/// Telemetry carries them [packed](Self::packed) in one text. The map behind `Deref` costs two
/// allocations per attribute, and is built when it is first used. Code that runs for every signal
/// should therefore use only the methods of this type.
#[derive(Clone, Default)]
pub struct SharedAttributes(Option<Arc<Forms>>);

/// The form in which a set was made, and the other one once it has been needed.
#[derive(Clone)]
enum Forms {
    Packed {
        text: String,
        count: usize,
        map: OnceLock<Map>,
    },
    Map {
        map: Map,
        text: OnceLock<Box<str>>,
    },
}

/// A text that [`SharedAttributes::packed`] returns for some set.
#[derive(Copy, Clone, Debug)]
pub struct PackedAttributes<'a> {
    text: &'a str,
    count: usize,
}

impl<'a> PackedAttributes<'a> {
    #[must_use]
    pub fn new(text: &'a str) -> Option<Self> {
        // Lengths are ASCII, so a piece that ends within a character is followed by no length.
        let (mut rest, mut count, mut previous) = (text.as_bytes(), 0, &[][..]);
        while !rest.is_empty() {
            let (key, _) = (take_bytes(&mut rest)?, take_bytes(&mut rest)?);
            if count > 0 && !is_before(previous, key) {
                return None;
            }
            count += 1;
            previous = key;
        }
        Some(Self { text, count })
    }
}

impl From<PackedAttributes<'_>> for SharedAttributes {
    fn from(packed: PackedAttributes<'_>) -> Self {
        Self::with_text(packed.text.to_owned(), packed.count)
    }
}

impl SharedAttributes {
    /// Returns `None` unless the keys ascend strictly and everything is UTF-8.
    #[must_use]
    pub fn from_sorted(pairs: &[(&[u8], &[u8])]) -> Option<Self> {
        if !pairs.is_sorted_by(|a, b| is_before(a.0, b.0)) {
            return None;
        }
        // ASCII separates the pieces, so each is valid if the whole is.
        let text = String::from_utf8(pack(pairs.iter().copied())).ok()?;
        Some(Self::with_text(text, pairs.len()))
    }

    /// Returns `None` unless `text` is what [`Self::packed`] returns for some set.
    #[must_use]
    pub fn from_packed(text: &str) -> Option<Self> {
        PackedAttributes::new(text).map(Self::from)
    }

    /// Replaces the set, and uses its memory again unless a clone shares it.
    pub fn assign(&mut self, packed: PackedAttributes<'_>) {
        if let Some(Forms::Packed { text, count, map }) = self.0.as_mut().and_then(Arc::get_mut) {
            packed.text.clone_into(text);
            *count = packed.count;
            map.take();
        } else {
            *self = packed.into();
        }
    }

    fn with_text(text: String, count: usize) -> Self {
        let map = OnceLock::new();
        Self((count > 0).then(|| Arc::new(Forms::Packed { text, count, map })))
    }

    /// Returns all keys and values in one text, each after its length. Two sets are equal exactly
    /// if these texts are. The bus stores this form, so it must not change.
    #[inline]
    #[must_use]
    pub fn packed(&self) -> &str {
        match self.0.as_deref() {
            None => "",
            Some(Forms::Packed { text, .. }) => text,
            Some(Forms::Map { map, text }) => text.get_or_init(|| {
                let bytes = pack(map.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes())));
                // Texts and ASCII digits are always UTF-8.
                String::from_utf8(bytes).unwrap_or_default().into()
            }),
        }
    }

    /// Returns the keys and values, ordered by key.
    #[inline]
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut rest = self.packed();
        std::iter::from_fn(move || Some((take_text(&mut rest)?, take_text(&mut rest)?)))
    }

    #[must_use]
    pub fn value(&self, key: &str) -> Option<&str> {
        match self.0.as_deref()? {
            Forms::Map { map, .. } => map.get(key).map(String::as_str),
            Forms::Packed { text, .. } => {
                let mut rest = text.as_bytes();
                while take_bytes(&mut rest)? != key.as_bytes() {
                    take_bytes(&mut rest)?;
                }
                take_text(&mut text.get(text.len() - rest.len()..)?)
            }
        }
    }

    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        match self.0.as_deref() {
            None => 0,
            Some(Forms::Packed { count, .. }) => *count,
            Some(Forms::Map { map, .. }) => map.len(),
        }
    }

    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true only if all keys and values are printable ASCII that JSON does not escape. It
    /// may return false for such a set if a value has about a kilobyte or more.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        let is_special = |b: u8| !(b' '..=b'~').contains(&b) | (b == b'"') | (b == b'\\');
        // Sums of one byte let the compiler check many bytes at once.
        let in_chunk = |chunk: &[u8]| {
            let add = |sum: u8, byte: &u8| sum.wrapping_add(u8::from(is_special(*byte)));
            usize::from(chunk.iter().fold(0, add))
        };
        let special: usize = self.packed().as_bytes().chunks(224).map(in_chunk).sum();
        // Each length ends with a control character.
        special == 2 * self.len()
    }
}

/// Compares as `<` does, but faster for keys, which mostly differ in their first bytes.
#[inline]
fn is_before(a: &[u8], b: &[u8]) -> bool {
    let difference = a.iter().zip(b).find(|(a, b)| a != b);
    difference.map_or(a.len() < b.len(), |(a, b)| a < b)
}

fn pack<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone) -> Vec<u8> {
    let digits = |text: &[u8]| (text.len() | 1).ilog2() as usize / DIGIT_BITS + 1;
    let size = |(key, value): (&[u8], &[u8])| digits(key) + key.len() + digits(value) + value.len();
    let mut packed = Vec::with_capacity(pairs.clone().map(size).sum());
    for (key, value) in pairs {
        for text in [key, value] {
            for place in (1..digits(text)).rev() {
                packed
                    .push(MORE_DIGITS | ((text.len() >> (place * DIGIT_BITS)) as u8 & DIGIT_MASK));
            }
            packed.push(text.len() as u8 & DIGIT_MASK);
            packed.extend_from_slice(text);
        }
    }
    packed
}

/// Removes a length and its text from the front of `rest`.
#[inline]
fn take_text<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let mut after = rest.as_bytes();
    let length = take_bytes(&mut after)?.len();
    let (taken, after) = rest.split_at_checked(rest.len() - after.len())?;
    *rest = after;
    taken.get(taken.len() - length..)
}

#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut digit = *rest.split_off_first()?;
    let mut length = usize::from(digit & DIGIT_MASK);
    while digit > DIGIT_MASK {
        // A leading zero would give one set two forms.
        if digit & !DIGIT_MASK != MORE_DIGITS || length == 0 {
            return None;
        }
        digit = *rest.split_off_first()?;
        length = length.checked_mul(1 << DIGIT_BITS)? | usize::from(digit & DIGIT_MASK);
    }
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(bytes)
}

impl Deref for SharedAttributes {
    type Target = Map;

    fn deref(&self) -> &Map {
        static EMPTY: Map = Map::new();
        match self.0.as_deref() {
            None => &EMPTY,
            Some(Forms::Map { map, .. }) => map,
            Some(Forms::Packed { map, .. }) => map.get_or_init(|| {
                let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
                self.pairs().map(owned).collect()
            }),
        }
    }
}

impl DerefMut for SharedAttributes {
    fn deref_mut(&mut self) -> &mut Map {
        if !matches!(self.0.as_deref(), Some(Forms::Map { .. })) {
            *self = Map::clone(self).into();
        }
        let Some(Forms::Map { map, text }) = self.0.as_mut().map(Arc::make_mut) else {
            unreachable!("the set has just been made a map");
        };
        text.take();
        map
    }
}

impl PartialEq for SharedAttributes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        let (own, other) = (self.packed(), other.packed());
        std::ptr::eq(own, other) || own == other
    }
}

impl Eq for SharedAttributes {}

impl fmt::Debug for SharedAttributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.pairs()).finish()
    }
}

impl Serialize for SharedAttributes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        self.pairs()
            .try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

impl<'de> Deserialize<'de> for SharedAttributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Map::deserialize(deserializer).map(Self::from)
    }
}

impl<'a> IntoIterator for &'a SharedAttributes {
    type Item = (&'a String, &'a String);
    type IntoIter = btree_map::Iter<'a, String, String>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl FromIterator<(String, String)> for SharedAttributes {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(attributes: I) -> Self {
        Map::from_iter(attributes).into()
    }
}

impl<const N: usize> From<[(String, String); N]> for SharedAttributes {
    fn from(attributes: [(String, String); N]) -> Self {
        Map::from(attributes).into()
    }
}

impl From<Map> for SharedAttributes {
    fn from(map: Map) -> Self {
        let text = OnceLock::new();
        Self(Some(Arc::new(Forms::Map { map, text })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn packed_set_behaves_like_its_map(
            map in prop::collection::btree_map("[ab]{0,3}", "[a-z]{0,1100}|(?s).{0,40}", 0..5),
        ) {
            let original = SharedAttributes::from(map.clone());
            let mut copy = SharedAttributes::from_packed(original.packed()).unwrap();
            let pairs: Vec<_> = map.iter().map(|(k, v)| (k.as_bytes(), v.as_bytes())).collect();
            prop_assert_eq!(SharedAttributes::from_sorted(&pairs), Some(original.clone()));
            prop_assert_eq!((&*copy, copy.len()), (&map, map.len()));
            prop_assert_eq!(copy.value("a"), map.get("a").map(String::as_str));
            let json = serde_json::to_string(&copy).unwrap();
            prop_assert_eq!(&json, &serde_json::to_string(&map).unwrap());
            let is_plain = json.is_ascii() && !json.contains(['\\', '\u{7f}']);
            prop_assert!(is_plain || !copy.is_plain());
            for key in ["y", "z"] {
                let before = copy.clone();
                copy.insert(key.into(), "new".into());
                prop_assert_eq!(copy.pairs().last(), Some((key, "new")));
                prop_assert_eq!(before.value(key), None);
            }
        }
    }

    #[test]
    fn assigning_changes_every_form_and_no_clone() {
        let packed = |text| PackedAttributes::new(text).unwrap();
        let mut set = SharedAttributes::from(packed("\x01a\x011"));
        assert_eq!(set["a"], "1");
        set.assign(packed("\x01a\x012\x01b\x00"));
        assert_eq!((set["a"].as_str(), set.len()), ("2", 2));
        let clone = set.clone();
        set.assign(packed(""));
        assert_eq!((set.len(), clone.value("a")), (0, Some("2")));
    }

    #[test]
    fn each_set_has_one_packed_form() {
        let set = SharedAttributes::from([("a".to_owned(), "x".repeat(33))]);
        assert_eq!(set.packed(), format!("\x01aa\x01{}", "x".repeat(33)));
        assert!(set.is_plain());
        let (unsorted, twice) = ("\x01b\x00\x01a\x00", "\x01a\x00\x01a\x00");
        for wrong in [unsorted, twice, "`\x01a\x00", "\x01a", "\x01é\x00", "\x09a"] {
            assert_eq!(SharedAttributes::from_packed(wrong), None, "{wrong:?}");
        }
    }
}
