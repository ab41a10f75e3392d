//! The conformance suite for `OuterLock`. The in-memory, etcd and Redis locks MUST all pass it.

use picket_core::ports::{OuterLock, OuterLockGrant};
use picket_core::scope::Scope;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Controls the lock server under test.
pub trait LockFixture {
    type Lock: OuterLock + Clone + 'static;
    /// Returns a short lock TTL that the server grants without rounding it up.
    fn ttl_ms(&self) -> u64;
    /// Creates an independent client, as another process would.
    fn client(&self) -> Self::Lock;
    /// Removes the lock regardless of its holder, as an administrator could.
    fn revoke(&self, scope: &Scope) -> impl Future<Output = ()>;
    /// Stops the server.
    fn stop(&mut self) -> impl Future<Output = ()>;
}

/// A TTL long enough that no lock expires during a test.
const LONG_TTL_MS: u64 = 60_000;
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs the whole suite on an empty server, and stops it.
///
/// # Panics
/// Panics if the implementation violates a requirement.
pub async fn run_outer_lock_suite<B: LockFixture>(fixture: &mut B) {
    lock_excludes_other_holders(fixture).await;
    repeated_acquire_returns_same_grant(fixture).await;
    only_holder_can_release_lock(fixture).await;
    expires_when_holder_dies(fixture).await;
    renewals_keep_the_lock(fixture).await;
    reports_revocation(fixture).await;
    locks_similar_scopes_independently(fixture).await;
    never_has_two_holders(fixture).await;
    lock_is_lost_when_server_stops(fixture).await;
}

fn named_scope(name: &str) -> Scope {
    Scope::Namespace("suite".into(), name.to_owned())
}

async fn acquire_or_panic<L: OuterLock>(
    lock: &L,
    scope: &Scope,
    holder: &str,
    ttl_ms: u64,
) -> OuterLockGrant {
    lock.acquire(scope, holder, ttl_ms)
        .await
        .expect("acquire")
        .unwrap_or_else(|| panic!("{holder} MUST get the free lock on {scope}"))
}

async fn is_acquire_refused<L: OuterLock>(lock: &L, scope: &Scope, holder: &str) -> bool {
    lock.acquire(scope, holder, LONG_TTL_MS)
        .await
        .expect("acquire")
        .is_none()
}

/// Retries until it acquires the lock.
async fn wait_for_lock<L: OuterLock>(
    lock: &L,
    scope: &Scope,
    holder: &str,
    ttl_ms: u64,
) -> OuterLockGrant {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(grant) = lock.acquire(scope, holder, ttl_ms).await.expect("acquire") {
            return grant;
        }
        assert!(
            Instant::now() < deadline,
            "{scope} MUST become free within {WAIT_TIMEOUT:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn lock_excludes_other_holders<B: LockFixture>(fixture: &B) {
    let (one, two, scope) = (fixture.client(), fixture.client(), named_scope("exclusive"));
    assert_eq!(
        one.remaining_ms(&scope, "a"),
        0,
        "the remaining time MUST be 0 before the lock is acquired"
    );
    acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await;
    let remaining_ms = one.remaining_ms(&scope, "a");
    assert!(
        (1..=LONG_TTL_MS).contains(&remaining_ms),
        "the remaining time MUST be 1 to {LONG_TTL_MS} ms, but is {remaining_ms} ms"
    );
    assert!(
        is_acquire_refused(&two, &scope, "b").await,
        "a second holder MUST be refused"
    );
    assert!(
        is_acquire_refused(&one, &scope, "b").await,
        "a second holder MUST be refused even if it shares the first holder's client"
    );
    assert_eq!(
        two.remaining_ms(&scope, "b"),
        0,
        "the remaining time MUST be 0 after a refused acquire"
    );
    assert!(
        !two.renew(&scope, "b", LONG_TTL_MS).await.expect("renew"),
        "renewing MUST NOT acquire the lock"
    );
    assert!(
        one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"),
        "a refused request MUST NOT affect the holder"
    );
    one.release(&scope, "a").await.expect("release");
    assert!(
        !two.renew(&scope, "b", LONG_TTL_MS).await.expect("renew"),
        "renewing MUST NOT acquire a free lock either"
    );
    acquire_or_panic(&two, &scope, "b", LONG_TTL_MS).await;
    two.release(&scope, "b").await.expect("release");
}

async fn repeated_acquire_returns_same_grant<B: LockFixture>(fixture: &B) {
    let (one, again, other, scope) = (
        fixture.client(),
        fixture.client(),
        fixture.client(),
        named_scope("same"),
    );
    let first = acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await;
    assert_eq!(
        acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await,
        first,
        "a repeated acquire by the holder MUST return the same grant"
    );
    assert_eq!(
        acquire_or_panic(&again, &scope, "a", LONG_TTL_MS).await,
        first,
        "a repeated acquire on another connection MUST return the same grant"
    );
    assert!(is_acquire_refused(&other, &scope, "b").await);
    again.release(&scope, "a").await.expect("release");
    acquire_or_panic(&other, &scope, "b", LONG_TTL_MS).await;
    other.release(&scope, "b").await.expect("release");
}

async fn only_holder_can_release_lock<B: LockFixture>(fixture: &B) {
    let (one, two, scope) = (fixture.client(), fixture.client(), named_scope("release"));
    let first = acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await;
    two.release(&scope, "b")
        .await
        .expect("a release by a non-holder MUST NOT return an error");
    one.release(&scope, "b")
        .await
        .expect("a release by a non-holder MUST NOT return an error");
    assert!(
        is_acquire_refused(&two, &scope, "b").await,
        "a release by a non-holder MUST NOT free the lock"
    );
    assert!(one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"));
    one.release(&scope, "a").await.expect("release");
    assert_eq!(
        one.remaining_ms(&scope, "a"),
        0,
        "the remaining time MUST be 0 after a release"
    );
    assert!(
        !one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"),
        "a released lock MUST NOT be renewed"
    );
    let second = acquire_or_panic(&two, &scope, "b", LONG_TTL_MS).await;
    assert!(
        second.fence >= first.fence && (second.fence > first.fence || first.fence.is_none()),
        "the fencing token MUST increase with each new holder: {first:?}, then {second:?}"
    );
    one.release(&scope, "a")
        .await
        .expect("releasing twice MUST succeed");
    assert!(
        two.renew(&scope, "b", LONG_TTL_MS).await.expect("renew"),
        "a release by the previous holder MUST NOT free the lock"
    );
    two.release(&scope, "b").await.expect("release");
}

async fn expires_when_holder_dies<B: LockFixture>(fixture: &B) {
    let (one, two, scope) = (fixture.client(), fixture.client(), named_scope("dies"));
    let first = acquire_or_panic(&one, &scope, "a", fixture.ttl_ms()).await;
    let second = wait_for_lock(&two, &scope, "b", LONG_TTL_MS).await;
    assert_eq!(
        one.remaining_ms(&scope, "a"),
        0,
        "the first holder MUST stop relying on the lock before another gets it"
    );
    assert!(
        second.fence >= first.fence && (second.fence > first.fence || first.fence.is_none()),
        "the fencing token MUST increase with each new holder: {first:?}, then {second:?}"
    );
    assert!(
        !one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"),
        "an expired lock MUST NOT be renewed"
    );
    one.release(&scope, "a").await.expect("release");
    assert!(two.renew(&scope, "b", LONG_TTL_MS).await.expect("renew"));
    two.release(&scope, "b").await.expect("release");
}

/// Renews the lock for three TTLs. If the machine stalls for a whole TTL, the lock expires
/// legitimately and the test retries.
async fn renewals_keep_the_lock<B: LockFixture>(fixture: &B) {
    let (one, two, scope) = (fixture.client(), fixture.client(), named_scope("kept"));
    for _ in 0..10 {
        acquire_or_panic(&one, &scope, "a", fixture.ttl_ms()).await;
        let kept = renew_repeatedly(&one, &two, &scope, fixture.ttl_ms()).await;
        one.release(&scope, "a").await.expect("release");
        two.release(&scope, "b").await.expect("release");
        if kept {
            return;
        }
    }
    panic!("the machine stalled ten times for a whole TTL: renewal cannot be tested");
}

/// Renews the lock for three TTLs while a second client tries to take it. Returns false if the
/// machine stalled for so long that the lock expired.
async fn renew_repeatedly<L: OuterLock>(one: &L, two: &L, scope: &Scope, ttl_ms: u64) -> bool {
    let end = Instant::now() + Duration::from_millis(3 * ttl_ms);
    while Instant::now() < end {
        let refused = is_acquire_refused(two, scope, "b").await;
        let (left_ms, asked) = (one.remaining_ms(scope, "a"), Instant::now());
        if left_ms == 0 {
            return false;
        }
        assert!(
            refused,
            "a lock that is renewed in time MUST NOT go to another holder"
        );
        if !one.renew(scope, "a", ttl_ms).await.expect("renew") {
            assert!(
                asked.elapsed() >= Duration::from_millis(left_ms),
                "renewing in time MUST succeed"
            );
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}

async fn reports_revocation<B: LockFixture>(fixture: &B) {
    let (one, two, scope) = (fixture.client(), fixture.client(), named_scope("taken"));
    acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await;
    fixture.revoke(&scope).await;
    assert!(
        !one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"),
        "the holder MUST learn that the lock was revoked"
    );
    assert_eq!(
        one.remaining_ms(&scope, "a"),
        0,
        "the holder MUST NOT rely on a revoked lock"
    );
    assert!(
        !one.renew(&scope, "a", LONG_TTL_MS).await.expect("renew"),
        "renewing MUST NOT reacquire the lock"
    );
    acquire_or_panic(&two, &scope, "b", LONG_TTL_MS).await;
    two.release(&scope, "b").await.expect("release");
    acquire_or_panic(&one, &scope, "a", LONG_TTL_MS).await;
    one.release(&scope, "a").await.expect("release");
}

async fn locks_similar_scopes_independently<B: LockFixture>(fixture: &B) {
    let lock = fixture.client();
    let long = "x".repeat(2000);
    let nasty = [
        "shop",
        "shop2",
        "shop/",
        "shop/x",
        "",
        "*",
        "{shop}",
        "a\r\nDEL b",
        "\0",
        "' redis.call('FLUSHALL') --",
        "é\u{202e}",
        &long,
    ];
    let mut scopes: Vec<Scope> = nasty.iter().map(|name| named_scope(name)).collect();
    scopes.extend(nasty.iter().map(|name| Scope::Cluster((*name).into())));
    scopes.push(Scope::External("a/b".into(), "c".into()));
    scopes.push(Scope::External("a".into(), "b/c".into()));
    scopes.push(Scope::External("suite".into(), "shop".into()));
    let holders: Vec<String> = (0..scopes.len())
        .map(|n| format!("{}{n}", nasty[n % nasty.len()]))
        .collect();
    for (scope, holder) in scopes.iter().zip(&holders) {
        acquire_or_panic(&lock, scope, holder, LONG_TTL_MS).await;
    }
    for (index, (scope, holder)) in scopes.iter().zip(&holders).enumerate() {
        lock.release(scope, holder).await.expect("release");
        for (scope, holder) in scopes.iter().zip(&holders).skip(index + 1) {
            assert!(lock.remaining_ms(scope, holder) > 0);
            // Checking every pair would take a minute on etcd. The next scope and the last one are
            // enough to detect a release that deleted too many keys.
            if scope == &scopes[index + 1] || Some(scope) == scopes.last() {
                assert!(
                    lock.renew(scope, holder, LONG_TTL_MS).await.expect("renew"),
                    "releasing another scope MUST NOT release {scope:?}"
                );
            }
        }
    }
}

/// The client and name of the holder that currently relies on the lock.
type CurrentLockHolder<L> = Arc<Mutex<Option<(L, String)>>>;

/// Contenders acquire the lock and either release or abandon it. Each new holder checks that the
/// previous one no longer relies on it.
async fn never_has_two_holders<B: LockFixture>(fixture: &B) {
    const CONTENDERS: u64 = 6;
    const TURNS_PER_CONTENDER: u64 = 5;
    let (scope, ttl_ms) = (named_scope("contended"), fixture.ttl_ms());
    let incumbent: CurrentLockHolder<B::Lock> = Arc::default();
    let contenders: Vec<_> = (0..CONTENDERS)
        .map(|contender| {
            let (lock, scope, incumbent) =
                (fixture.client(), scope.clone(), Arc::clone(&incumbent));
            tokio::spawn(async move {
                for turn in 0..TURNS_PER_CONTENDER {
                    let holder = format!("contender {contender}, turn {turn}");
                    wait_for_lock(&lock, &scope, &holder, ttl_ms).await;
                    assert_sole_holder_and_record(&incumbent, &lock, &scope, &holder);
                    // Each contender skips the release in one of its turns, so that the lock has to
                    // expire.
                    if turn != contender % TURNS_PER_CONTENDER {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        clear_recorded_holder(&incumbent, &holder);
                        lock.release(&scope, &holder).await.expect("release");
                    }
                }
            })
        })
        .collect();
    for contender in contenders {
        contender.await.expect("no contender should panic");
    }
}

fn assert_sole_holder_and_record<L: OuterLock + Clone>(
    incumbent: &CurrentLockHolder<L>,
    lock: &L,
    scope: &Scope,
    holder: &str,
) {
    let mut incumbent = incumbent.lock().expect("the mutex is not poisoned");
    if lock.remaining_ms(scope, holder) == 0 {
        // The machine stalled for a whole TTL, so the lock has already expired for this holder.
        return;
    }
    if let Some((other, name)) = &*incumbent {
        assert_eq!(
            other.remaining_ms(scope, name),
            0,
            "{holder} MUST NOT get the lock while {name} still considers it held"
        );
    }
    *incumbent = Some((lock.clone(), holder.to_owned()));
}

fn clear_recorded_holder<L>(incumbent: &CurrentLockHolder<L>, holder: &str) {
    incumbent
        .lock()
        .expect("the mutex is not poisoned")
        .take_if(|(_, name)| name == holder);
}

async fn lock_is_lost_when_server_stops<B: LockFixture>(fixture: &mut B) {
    let (lock, scope) = (fixture.client(), named_scope("gone"));
    let deadline = Instant::now() + WAIT_TIMEOUT;
    acquire_or_panic(&lock, &scope, "a", fixture.ttl_ms()).await;
    fixture.stop().await;
    while lock.remaining_ms(&scope, "a") > 0 {
        assert!(
            lock.renew(&scope, "a", fixture.ttl_ms()).await.is_err(),
            "renewing MUST fail without a server"
        );
        assert!(
            Instant::now() < deadline,
            "an unanswered renewal MUST NOT extend the lock"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert!(lock.renew(&scope, "a", fixture.ttl_ms()).await.is_err());
    assert_eq!(
        lock.remaining_ms(&scope, "a"),
        0,
        "a lock that could not be renewed MUST count as lost after its TTL"
    );
    assert!(lock.acquire(&scope, "a", fixture.ttl_ms()).await.is_err());
    assert!(
        lock.release(&scope, "a").await.is_err(),
        "releasing MUST fail without a server"
    );
}
