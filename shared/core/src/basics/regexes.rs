//! Declares constant regular expressions.

/// Declares regular expressions whose classes are ASCII, which keeps them fast on any text.
#[doc(hidden)]
#[macro_export]
macro_rules! regexes {
    ($($(#[$doc:meta])* $name:ident = $($part:literal)+;)+) => {
        $($(#[$doc])* static $name: std::sync::LazyLock<regex::Regex> =
            std::sync::LazyLock::new(|| {
                let text = concat!($($part),+).replace(r"\b", r"(?-u:\b)");
                let text = text.replace(r"\w", "[0-9A-Za-z_]").replace(r"\d", "[0-9]");
                regex::Regex::new(&text).expect("a constant")
            });)+
    };
}
