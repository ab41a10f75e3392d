//! Remembers the last answer for each name, and decides how long to wait for a new one.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a lookup may take before known addresses are used. It leaves most of the shortest
/// deadline, which is the second that one coordinator node has to connect to another.
const PATIENCE: Duration = Duration::from_millis(250);
/// The time for which CoreDNS lets clients keep an answer in a cluster made by kubeadm.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// A name that was deleted must fail in the end. Every failure counts alike, because a
/// misconfigured server says "no such name" too. RFC 8767 suggests one to three days.
const ANSWER_AGE_MAX: Duration = Duration::from_hours(24);
/// Far more than a configuration has. Further names are resolved, but not remembered.
const NAMES_MAX: usize = 256;

/// Addresses have port 0. Unlike an `IpAddr`, they keep the scope of a link-local address.
type Addresses = Vec<SocketAddr>;

#[derive(Default)]
struct Name {
    last_answer: Option<(Instant, Addresses)>,
    /// Why the latest lookup failed, if it did.
    failure: Option<String>,
    /// The start of the lookup in progress. There is at most one, because each holds a thread.
    asked_at: Option<Instant>,
    lookups_ended: u64,
    is_falling_back: bool,
}

/// A lookup in progress. It ends when it is dropped, whether or not anyone still waits for it.
pub(crate) struct Lookup {
    host: String,
    name: watch::Sender<Name>,
    found: io::Result<Addresses>,
}

impl Lookup {
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn finish(mut self, found: io::Result<Addresses>) {
        self.found = found;
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        self.name.send_modify(|name| {
            name.failure = self.found.as_ref().err().map(ToString::to_string);
            if let Ok(addresses) = &self.found {
                name.last_answer = Some((Instant::now(), addresses.clone()));
            }
            name.asked_at = None;
            name.lookups_ended += 1;
        });
    }
}

pub(crate) struct Resolver {
    /// MUST return at once.
    ask: Box<dyn Fn(Lookup) + Send + Sync>,
    service_address: fn(&str) -> Option<IpAddr>,
    names: Mutex<HashMap<String, watch::Sender<Name>>>,
    is_kept_fresh: AtomicBool,
}

impl Resolver {
    pub(crate) fn new(
        ask: impl Fn(Lookup) + Send + Sync + 'static,
        service_address: fn(&str) -> Option<IpAddr>,
    ) -> Self {
        Self {
            ask: Box::new(ask),
            service_address,
            names: Mutex::default(),
            is_kept_fresh: AtomicBool::new(false),
        }
    }

    pub(crate) async fn resolve(&self, host: &str) -> io::Result<Addresses> {
        if let Some(ip) = parse_ip(host) {
            return Ok(vec![SocketAddr::new(ip, 0)]);
        }
        let name = self.entry(host);
        let known = self.known_addresses(host, &name.borrow());
        let (asked_at, ended_before) = self.join_or_start_lookup(host, &name);
        let answer = wait_for_answer(&name, ended_before);
        if known.is_empty() {
            return answer.await.map_err(io::Error::other);
        }
        // The wait counts from the start of the lookup, so one that hangs delays few callers.
        let answer = tokio::time::timeout_at(asked_at + PATIENCE, answer).await;
        let answer = answer.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        let mut was_falling_back = false;
        name.send_modify(|name| {
            was_falling_back = std::mem::replace(&mut name.is_falling_back, answer.is_err());
        });
        match &answer {
            Err(why) if !was_falling_back => tracing::warn!(
                host,
                why,
                "DNS does not resolve this name; using its known addresses"
            ),
            Ok(_) if was_falling_back => tracing::info!(host, "DNS resolves this name again"),
            _ => {}
        }
        Ok(answer.unwrap_or(known))
    }

    pub(crate) fn remember(&self, host: &str) {
        if parse_ip(host).is_some() || self.lock_names().contains_key(host) {
            return;
        }
        let name = self.entry(host);
        if self.is_kept_fresh.load(Ordering::SeqCst) {
            self.join_or_start_lookup(host, &name);
        }
    }

    pub(crate) async fn keep_fresh(&self) -> Infallible {
        self.is_kept_fresh.store(true, Ordering::SeqCst);
        loop {
            let names = self.lock_names().clone();
            for (host, name) in &names {
                self.join_or_start_lookup(host, name);
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    fn lock_names(&self) -> MutexGuard<'_, HashMap<String, watch::Sender<Name>>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entry(&self, host: &str) -> watch::Sender<Name> {
        let mut names = self.lock_names();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            return watch::Sender::default();
        }
        names.entry(host.to_owned()).or_default().clone()
    }

    /// The Service comes first, because the pod of the last answer may have been replaced.
    fn known_addresses(&self, host: &str, name: &Name) -> Addresses {
        let service = (self.service_address)(host).map(|ip| SocketAddr::new(ip, 0));
        let mut known: Addresses = service.into_iter().collect();
        if let Some((at, addresses)) = &name.last_answer
            && at.elapsed() < ANSWER_AGE_MAX
        {
            known.extend(addresses);
        }
        known.dedup();
        known
    }

    /// Returns when the lookup began, and how many had ended before it.
    fn join_or_start_lookup(&self, host: &str, name: &watch::Sender<Name>) -> (Instant, u64) {
        let now = Instant::now();
        let mut lookup = (now, 0);
        let is_new = name.send_if_modified(|name| {
            let is_idle = name.asked_at.is_none();
            lookup = (*name.asked_at.get_or_insert(now), name.lookups_ended);
            is_idle
        });
        if is_new {
            (self.ask)(Lookup {
                host: host.to_owned(),
                name: name.clone(),
                found: Err(io::Error::other("the lookup could not start")),
            });
        }
        lookup
    }
}

async fn wait_for_answer(
    name: &watch::Sender<Name>,
    ended_before: u64,
) -> Result<Addresses, String> {
    let mut changes = name.subscribe();
    let ended = changes.wait_for(|name| name.lookups_ended > ended_before);
    let name = ended.await.map_err(|error| error.to_string())?;
    match (&name.failure, &name.last_answer) {
        (None, Some((_, addresses))) => Ok(addresses.clone()),
        (failure, _) => Err(failure.clone().unwrap_or_default()),
    }
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::time::{sleep, timeout};

    const SERVICE: &str = "sign-in.ops.svc";

    /// A DNS server that answers every name with `10.0.0.N`.
    #[derive(Default)]
    struct Server {
        behaviour: Behaviour,
        hanging: Vec<Lookup>,
    }

    #[derive(Clone, Copy, Debug, Default)]
    enum Behaviour {
        Answers(u8),
        Fails,
        #[default]
        Hangs,
    }
    use Behaviour::{Answers, Fails, Hangs};

    fn at(last_bytes: &[u8]) -> Addresses {
        let address = |last: &u8| SocketAddr::from(([10, 0, 0, *last], 0));
        last_bytes.iter().map(address).collect()
    }

    fn start() -> (Arc<Resolver>, Arc<Mutex<Server>>) {
        let server = Arc::new(Mutex::new(Server::default()));
        let asked = server.clone();
        let ask = move |lookup: Lookup| {
            let mut server = asked.lock().unwrap();
            match server.behaviour {
                Answers(last) => lookup.finish(Ok(at(&[last]))),
                Fails => lookup.finish(Err(io::Error::other("no such name"))),
                Hangs => server.hanging.push(lookup),
            }
        };
        let service = |host: &str| (host == SERVICE).then(|| IpAddr::from([10, 0, 0, 99]));
        (Arc::new(Resolver::new(ask, service)), server)
    }

    #[tokio::test(start_paused = true)]
    async fn prefers_a_fresh_answer_then_the_service_then_the_last_answer() {
        for (host, behaviours, expected) in [
            ("chat.example", &[Answers(1), Answers(2)][..], &[2][..]),
            ("chat.example", &[Answers(1), Answers(2), Fails], &[2]),
            ("chat.example", &[Answers(1), Hangs], &[1]),
            ("chat.example", &[Answers(1), Fails, Answers(2)], &[2]),
            (SERVICE, &[Answers(1)], &[1]),
            (SERVICE, &[Hangs], &[99]),
            (SERVICE, &[Answers(1), Fails], &[99, 1]),
            (SERVICE, &[Answers(99), Fails], &[99]),
        ] {
            let (resolver, server) = start();
            let mut found = Vec::new();
            for behaviour in behaviours {
                server.lock().unwrap().behaviour = *behaviour;
                let resolved = timeout(2 * PATIENCE, resolver.resolve(host)).await;
                found = resolved.unwrap().unwrap();
            }
            assert_eq!(found, at(expected), "{host}: {behaviours:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_a_hanging_lookup_and_its_late_answer_counts() {
        let (resolver, server) = start();
        let begun = Instant::now();
        for _ in 0..100 {
            resolver.resolve(SERVICE).await.unwrap();
        }
        assert!(begun.elapsed() < 2 * PATIENCE);
        let hanging = std::mem::take(&mut server.lock().unwrap().hanging);
        let [lookup] = <[Lookup; 1]>::try_from(hanging).ok().unwrap();
        lookup.finish(Ok(at(&[2])));
        assert_eq!(resolver.resolve(SERVICE).await.unwrap(), at(&[99, 2]));
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_a_slow_answer_if_no_address_is_known() {
        let (resolver, server) = start();
        let answer_late = async {
            sleep(100 * PATIENCE).await;
            let lookup = server.lock().unwrap().hanging.pop().unwrap();
            lookup.finish(Ok(at(&[1])));
        };
        let (found, ()) = tokio::join!(resolver.resolve("chat.example"), answer_late);
        assert_eq!(found.unwrap(), at(&[1]));
    }

    #[tokio::test(start_paused = true)]
    async fn knows_the_current_address_of_an_unused_name_but_not_for_ever() {
        let (resolver, server) = start();
        server.lock().unwrap().behaviour = Answers(1);
        resolver.remember("early.example");
        let refresher = resolver.clone();
        tokio::spawn(async move { refresher.keep_fresh().await });
        sleep(REFRESH_INTERVAL / 2).await;
        server.lock().unwrap().behaviour = Answers(2);
        sleep(REFRESH_INTERVAL).await;
        resolver.remember("late.example");

        server.lock().unwrap().behaviour = Fails;
        sleep(ANSWER_AGE_MAX - REFRESH_INTERVAL).await;
        for host in ["early.example", "late.example"] {
            assert_eq!(resolver.resolve(host).await.unwrap(), at(&[2]), "{host}");
        }
        sleep(2 * REFRESH_INTERVAL).await;
        let error = resolver.resolve("early.example").await.unwrap_err();
        assert_eq!(error.to_string(), "no such name");
    }

    #[tokio::test(start_paused = true)]
    async fn names_beyond_the_limit_resolve_but_displace_none() {
        let (resolver, server) = start();
        server.lock().unwrap().behaviour = Answers(1);
        let host = |number: usize| format!("host-{number}.example");
        for number in 0..=NAMES_MAX {
            resolver.resolve(&host(number)).await.unwrap();
        }
        server.lock().unwrap().behaviour = Fails;
        assert_eq!(resolver.resolve(&host(0)).await.unwrap(), at(&[1]));
        assert!(resolver.resolve(&host(NAMES_MAX)).await.is_err());
    }
}
