//! Finds the hosts in the value of a variable or in a command line. Services have names like `api`
//! and `postgres`, and so do users and databases, so a word counts only where a host belongs.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Settings with one of these words name hosts on which the program's work does not depend.
const UNCALLED: &str = "advertise advertised allowed bind callback cors jaeger listen listeners no \
    non origins otel otlp redirect statsd trusted virtual zipkin";
const HOST_WORDS: &str = "addr address addresses addrs brokers endpoint endpoints fqdn host \
    hostname hosts nodes peers pghost dbhost seeds sentinels server servers upstream upstreams uri \
    uris url urls";
const TEXT_WORDS: &str = "auth credentials dbname image key login pass passwd password pgpassword \
    prefix pwd secret tag token u user username";
/// These may follow the word that says what a setting is, as in `DB_HOST_RO`.
const QUALIFIERS: &str = "internal list master primary read replica ro rw secondary write";
/// A path or a bucket follows these schemes.
const HOSTLESS_SCHEMES: &str =
    "abfs az azblob classpath docker env file gcs gs s3 s3a secret sqlite sqlite3 unix vault";
/// A smaller number after a colon is more often a version, as in `redis:7`.
const EVIDENT_PORT_MIN: u16 = 80;

/// The hash of a Service's namespace and name. It lets a Service that is created later be matched,
/// although no text of the value is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServiceKey(u64);

impl ServiceKey {
    pub fn new(namespace: &str, name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        (namespace, name).hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// What the name of a variable, a flag or a key says about its value. Each admits more forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    Uncalled,
    /// Only a URL counts.
    Text,
    /// A name with a port or with `.svc` counts too.
    Unknown,
    /// A bare name counts too.
    Host,
}

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|one| one == word)
}

impl Meaning {
    pub fn of(name: &str) -> Self {
        let (mut spaced, mut was_lower) = (String::new(), false);
        for letter in name.strip_prefix("-D").unwrap_or(name).chars() {
            if was_lower && letter.is_ascii_uppercase() {
                spaced.push(' ');
            }
            was_lower = letter.is_ascii_lowercase();
            spaced.push(letter.to_ascii_lowercase());
        }
        let mut words: Vec<_> = spaced.split(|c: char| !c.is_ascii_alphabetic()).collect();
        words.retain(|word| !word.is_empty() && !is_among(QUALIFIERS, word));
        match words[..] {
            _ if words.iter().any(|word| is_among(UNCALLED, word)) => Self::Uncalled,
            ["h"] | [.., "host", "name"] | [.., "contact", "points"] => Self::Host,
            [.., last] if is_among(HOST_WORDS, last) => Self::Host,
            [.., last] if is_among(TEXT_WORDS, last) => Self::Text,
            _ => Self::Unknown,
        }
    }
}

/// Returns the Services that a text may name for a pod in `namespace`.
pub(super) fn services_in(text: &str, meaning: Meaning, namespace: &str) -> Vec<ServiceKey> {
    if meaning == Meaning::Uncalled {
        return Vec::new();
    }
    let text = text.replace("\":", "=").replace("Data Source=", "host=");
    // In a connection string, each key speaks for its own value.
    let usual = match text.contains(['=', '?', '@']) {
        true => meaning.min(Meaning::Unknown),
        false => meaning,
    };
    let (mut hosts, mut announced) = (Vec::new(), None);
    let words = text.split(|c: char| c.is_whitespace() || ";&?\"'`()[]{}|".contains(c));
    for word in words.filter(|word| !word.is_empty()) {
        let mut meaning = announced.take().unwrap_or(usual);
        if word.ends_with('=') || (word.starts_with('-') && !word.contains('=')) {
            announced = Some(Meaning::of(word));
        } else if let Some((before, _)) = word.split_once("://") {
            let key = before.rsplit_once('=');
            if key.map_or(meaning, |(key, _)| Meaning::of(key)) != Meaning::Uncalled {
                hosts.extend(hosts_of_urls(word));
            }
        } else {
            for mut item in word.split(',') {
                if let Some((key, value)) = item.rsplit_once('=') {
                    (meaning, item) = (Meaning::of(key), value);
                }
                hosts.extend(host_of_address(item, meaning));
            }
        }
    }
    let hosts = hosts.into_iter();
    hosts
        .flat_map(|host| services_of(host, namespace))
        .collect()
}

fn hosts_of_urls(word: &str) -> impl Iterator<Item = &str> {
    word.match_indices("://").flat_map(move |(at, _)| {
        let scheme = word[..at]
            .rsplit(|c: char| !c.is_ascii_alphanumeric())
            .next();
        let rest = match scheme.unwrap_or_default() {
            "dns" => word[at + 3..].trim_start_matches('/'),
            scheme if is_among(HOSTLESS_SCHEMES, scheme) => "",
            _ => &word[at + 3..],
        };
        let authority = rest.split('/').next().unwrap_or_default();
        let addresses = authority.rsplit('@').next().unwrap_or_default().split(',');
        addresses.filter_map(|address| host_of_address(address, Meaning::Host))
    })
}

/// Reads `[user@]host[:port][/path]`.
fn host_of_address(item: &str, meaning: Meaning) -> Option<&str> {
    let address = match item.rsplit_once('@') {
        Some((_, address)) => address.trim_start_matches("//"),
        None => item.trim_start_matches("tcp:"),
    };
    let mut parts = address.split('/').next()?.split(':');
    let host = parts.next().filter(|host| !host.is_empty())?;
    let port: u16 = match parts.next().filter(|port| !port.starts_with('$')) {
        Some(port) => port.parse().ok()?,
        None => 0,
    };
    let is_evident = port >= EVIDENT_PORT_MIN || host.split('.').skip(2).any(|one| one == "svc");
    let is_announced = meaning == Meaning::Host && !item.contains(['@', '/']);
    (is_announced || (is_evident && meaning >= Meaning::Unknown)).then_some(host)
}

fn services_of(host: &str, own: &str) -> Vec<ServiceKey> {
    let (host, key) = (host.to_ascii_lowercase(), ServiceKey::new);
    match Vec::from_iter(host.split('.'))[..] {
        [name] => vec![key(own, name)],
        [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] | [_, name, namespace] => {
            vec![key(namespace, name)]
        }
        // A StatefulSet's pod, before its headless Service.
        [pod, name] if pod.ends_with(|c: char| c.is_ascii_digit()) => {
            vec![key(own, name), key(name, pod)]
        }
        [name, namespace] => vec![key(namespace, name)],
        _ => Vec::new(),
    }
}

/// Replaces each `$(NAME)` and `${NAME}` by its value, or by `$` if that is unknown.
pub(super) fn expand<'a>(text: &str, value_of: impl Fn(&str) -> Option<&'a str>) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let reference = part.strip_prefix(['(', '{']);
        expanded.extend(match reference.and_then(|one| one.split_once([')', '}'])) {
            Some((name, rest)) => [value_of(name).unwrap_or("$"), rest],
            None => ["$", part],
        });
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes lines of a variable's name, a space and its value.
    fn assert_named(lines: &str, expected: &[&str]) {
        for line in lines.lines() {
            let (name, value) = line.trim().split_once(' ').unwrap();
            let keys = services_in(&expand(value, |_| None), Meaning::of(name), "shop");
            let mut found = vec!["shop/db", "shop/redis", "shop/user", "data/db"];
            found.retain(|one| keys.contains(&ServiceKey::new(&one[..4], &one[5..])));
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn finds_the_host_and_not_the_scheme_user_or_database() {
        let lines = r#"X redis://user:redis@db:6379/user
            X postgresql://user:$(PASSWORD)@db/redis?user=user
            X postgresql:///user?host=db
            X jdbc:sqlserver://db;databaseName=user
            X jdbc:oracle:thin:user/redis@//db:1521/user
            X user:1234@tcp(db:3306)/redis
            X host=db user=user dbname=redis
            DB_URL Server=tcp:db,1433;User Id=redis
            X Data Source=db;Initial Catalog=user
            X db:6379,password=user
            X dns:///db:50051
            X {"host": "db", "name": "user"}
            X db-0.db:5432
            X -Dspring.redis.host=db -Dname=user
            X psql -h db -U user redis
            X user --redisAddr=db --queue redis
            PGHOST db
            DB_HOST_RO_2 DB:${PORT}"#;
        assert_named(lines, &["shop/db"]);
    }

    #[test]
    fn finds_lists_and_other_namespaces() {
        let lists = "X db:9092, redis:9092
            SEEDS db,redis
            X mongodb://user:a,b@db:1,redis:2/user
            X http://db,user://redis/a,user";
        assert_named(lists, &["shop/db", "shop/redis"]);
        let qualified = "DB_HOST db.data
            X db.data.svc
            X http://db.data.svc.corp.example.:80
            X db-0.db.data:5432
            X db-0.db.data.svc.cluster.local";
        assert_named(qualified, &["data/db"]);
    }

    #[test]
    fn other_words_are_no_hosts() {
        let lines = "POSTGRES_DB db
            CACHE_BACKEND redis
            SERVER_MODE user
            RABBITMQ_VHOST user
            DB_PASSWORD user:1234
            BASE_URL /user
            BASE_URL user/login
            MAIL_ADDRESS user@db
            DB_HOST $(DB)
            DB_HOST db.example.com
            NO_PROXY db:5432,db.data.svc
            ALLOWED_HOSTS user
            OTEL_EXPORTER_OTLP_ENDPOINT http://db:4318
            X gunicorn user:app --config db.data redis:7
            X --cors-origin=http://user
            X s3://user/db sqlite:///db
            X https://example.com/user@db?redis
            X é://é:é@ $( :// =";
        assert_named(lines, &[]);
    }
}
