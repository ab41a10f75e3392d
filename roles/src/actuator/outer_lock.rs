//! Creates the external lock in etcd or Redis that an actuator must hold in addition to its lease.

use anyhow::Context as _;
use picket_actuator::OuterLockConfig;
use picket_adapters::outer_lock::{LockServerAccess, LockSettings};
use picket_core::config::{Config, LockProvider};
use picket_core::ports::{OuterLock, OuterLockGrant, PortResult};
use picket_core::scope::Scope;
use picket_etcd::EtcdLock;
#[cfg(feature = "redis")]
use picket_redis::{RedisLock, WEAK_GUARANTEE_WARNING};
use std::time::Duration;

/// A lock client for etcd or Redis, as selected by the configuration.
#[derive(Clone, Debug)]
pub enum ConfiguredLock {
    Etcd(EtcdLock),
    #[cfg(feature = "redis")]
    Redis(RedisLock),
}

/// Returns the external lock that an actuator must acquire to claim an action, or `None` if only
/// the coordinator's leases are used. The client connects on first use.
///
/// # Errors
/// Returns an error if a configured file cannot be read, or if this binary was built without
/// support for the server.
pub fn from_config(config: &Config) -> anyhow::Result<Option<OuterLockConfig<ConfiguredLock>>> {
    let locks = &config.orchestration.distributed_locks;
    let settings = LockSettings {
        key_prefix: locks.key_prefix.clone(),
        call_timeout: Duration::from_millis(locks.call_timeout.ms().unsigned_abs()),
        drift: config.timing.clock_drift,
    };
    let lock = match locks.provider {
        LockProvider::Raft => return Ok(None),
        LockProvider::Etcd => {
            let endpoints = &locks.etcd.endpoints;
            tracing::info!(
                ?endpoints,
                prefix = locks.key_prefix,
                "every action also needs a lock in etcd"
            );
            ConfiguredLock::Etcd(EtcdLock::new(
                locks.etcd.client,
                endpoints,
                &LockServerAccess::read(&locks.etcd.access)?,
                settings,
            )?)
        }
        LockProvider::Redis => build_redis_lock(config, settings)
            .context("orchestration.distributed_locks.provider: redis")?,
    };
    Ok(Some(OuterLockConfig {
        lock,
        ttl_ms: u64::from(locks.ttl_seconds) * 1000,
    }))
}

#[cfg(feature = "redis")]
fn build_redis_lock(config: &Config, settings: LockSettings) -> anyhow::Result<ConfiguredLock> {
    let locks = &config.orchestration.distributed_locks;
    tracing::info!(
        url = locks.redis.url,
        prefix = locks.key_prefix,
        "every action also needs a lock in Redis"
    );
    tracing::warn!("{WEAK_GUARANTEE_WARNING}");
    Ok(ConfiguredLock::Redis(RedisLock::new(
        &locks.redis.url,
        &LockServerAccess::read(&locks.redis.access)?,
        settings,
    )?))
}

#[cfg(not(feature = "redis"))]
fn build_redis_lock(_: &Config, _: LockSettings) -> anyhow::Result<ConfiguredLock> {
    anyhow::bail!(
        "this binary was built without the feature `redis`; use `raft` or `etcd`, or build with it"
    )
}

impl OuterLock for ConfiguredLock {
    async fn acquire(
        &self,
        scope: &Scope,
        holder: &str,
        ttl_ms: u64,
    ) -> PortResult<Option<OuterLockGrant>> {
        match self {
            Self::Etcd(lock) => lock.acquire(scope, holder, ttl_ms).await,
            #[cfg(feature = "redis")]
            Self::Redis(lock) => lock.acquire(scope, holder, ttl_ms).await,
        }
    }

    async fn renew(&self, scope: &Scope, holder: &str, ttl_ms: u64) -> PortResult<bool> {
        match self {
            Self::Etcd(lock) => lock.renew(scope, holder, ttl_ms).await,
            #[cfg(feature = "redis")]
            Self::Redis(lock) => lock.renew(scope, holder, ttl_ms).await,
        }
    }

    async fn release(&self, scope: &Scope, holder: &str) -> PortResult<()> {
        match self {
            Self::Etcd(lock) => lock.release(scope, holder).await,
            #[cfg(feature = "redis")]
            Self::Redis(lock) => lock.release(scope, holder).await,
        }
    }

    fn remaining_ms(&self, scope: &Scope, holder: &str) -> u64 {
        match self {
            Self::Etcd(lock) => lock.remaining_ms(scope, holder),
            #[cfg(feature = "redis")]
            Self::Redis(lock) => lock.remaining_ms(scope, holder),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_lock_with(
        change: fn(&mut Config),
    ) -> anyhow::Result<Option<OuterLockConfig<ConfiguredLock>>> {
        picket_tls::install();
        let mut config = Config::default();
        change(&mut config);
        assert_eq!(config.problems(), []);
        from_config(&config)
    }

    #[test]
    fn builds_configured_lock() {
        assert!(build_lock_with(|_| {}).unwrap().is_none());
        let etcd =
            build_lock_with(|c| c.orchestration.distributed_locks.provider = LockProvider::Etcd)
                .unwrap()
                .unwrap();
        assert!(matches!(etcd.lock, ConfiguredLock::Etcd(_)) && etcd.ttl_ms == 60_000);
        let redis =
            build_lock_with(|c| c.orchestration.distributed_locks.provider = LockProvider::Redis);
        if cfg!(feature = "redis") {
            assert!(format!("{:?}", redis.unwrap().unwrap().lock).contains("127.0.0.1:6379"));
        } else {
            assert!(format!("{:#}", redis.unwrap_err()).contains("without the feature `redis`"));
        }
    }

    #[test]
    fn reports_unreadable_file_at_startup() {
        let error = build_lock_with(|c| {
            c.orchestration.distributed_locks.provider = LockProvider::Etcd;
            c.orchestration.distributed_locks.etcd.access.ca_file = "/nonexistent/ca.pem".into();
        });
        assert!(
            error
                .unwrap_err()
                .to_string()
                .contains("/nonexistent/ca.pem")
        );
    }
}
