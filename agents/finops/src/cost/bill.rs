//! Sums up FOCUS billing files. It keeps no rows, and of all resources only the nodes.

use super::cells::{Layout, Notation};
use super::exports::Charges;
use super::money::Currency;
use super::nodes::resource_key_of;
use super::rows::{Column, FileError};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_inventory::{ClusterObjects, Kind};
use rust_decimal::Decimal;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{Read, Seek};

/// A large cloud has a few hundred services.
const SERVICES_MAX: usize = 10_000;
const SERVICE_BYTES_MAX: usize = 200;
/// The number of sums by service and day. With the limits above, a bill takes under 100 MB.
const DAILY_SUMS_MAX: usize = 1_000_000;

/// These have the same names in FOCUS 1.0 to 1.2.
const COLUMNS: [Column; 13] = [
    &["EffectiveCost"],
    &["BillingCurrency"],
    &["ChargePeriodStart"],
    &["ChargePeriodEnd"],
    &["ChargeCategory"],
    &["ServiceName"],
    &["ResourceId"],
    &["ResourceName"],
    // These only tell charges apart.
    &["BillingAccountId"],
    &["SubAccountId"],
    &["SkuId"],
    &["RegionId"],
    &["ChargeClass"],
];
const LAYOUT: Layout<13> = Layout {
    columns: COLUMNS,
    required: 3,
    amount: 0,
    dates: &[2, 3],
};

/// The sums of `EffectiveCost` in one or more files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bill {
    /// `None` without rows.
    pub currency: Option<Currency>,
    pub total: Decimal,
    pub rows: u64,
    /// The rows that were left out because they have no `EffectiveCost`.
    pub rows_without_cost: u64,
    pub period: Option<(Timestamp, Timestamp)>,
    pub(super) services: BTreeMap<String, ServiceSpend>,
    /// The resources that are nodes, by [`resource_key`].
    pub(super) resources: BTreeMap<String, ResourceSpend>,
    daily_sums: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceSpend {
    pub total: Decimal,
    /// The charges for usage, by the number of the day since 1970.
    pub days: BTreeMap<i64, Decimal>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ResourceSpend {
    pub total: Decimal,
    /// The time of its usage. `None` if no row has both a start and an end.
    pub period: Option<(Timestamp, Timestamp)>,
    /// The charges for usage in that time, without credits, taxes and purchases.
    pub usage: Decimal,
    /// The same for its last two days.
    pub days: BTreeMap<i64, Decimal>,
    pub is_billed: bool,
}

impl Bill {
    /// Returns an empty bill that keeps the charges of these clusters' nodes apart.
    pub fn for_nodes_of<'a>(clusters: impl IntoIterator<Item = &'a ClusterObjects>) -> Self {
        let nodes = clusters.into_iter().flat_map(|all| all.of_kind(Kind::Node));
        let keys = nodes.filter_map(resource_key_of);
        Self {
            resources: keys.map(|key| (key, ResourceSpend::default())).collect(),
            ..Self::default()
        }
    }

    /// Also keeps the charges of a node that no longer exists apart.
    pub fn add_node(&mut self, provider_id: &str) {
        self.resources.entry(resource_key(provider_id)).or_default();
    }

    /// Returns true if a node with this id would be billed with one that the bill keeps apart.
    #[must_use]
    pub fn knows_node(&self, provider_id: &str) -> bool {
        provider_id.is_empty() || self.resources.contains_key(&resource_key(provider_id))
    }

    /// Adds a file in CSV, plain or compressed with gzip, without the days in `left_out`.
    ///
    /// # Errors
    /// Returns an error that names the row and the cause.
    pub fn add_file(
        &mut self,
        input: &mut (impl Read + Seek),
        left_out: &BTreeSet<i64>,
    ) -> Result<Charges, FileError> {
        let start = || (self.clone(), Charges::default());
        let (bill, charges) = LAYOUT.read(input, start, |(bill, charges), row, notation| {
            bill.add_row(row, notation, left_out, charges)
        })?;
        *self = bill;
        Ok(charges)
    }

    fn add_row(
        &mut self,
        row: [&str; 13],
        notation: &mut Notation,
        left_out: &BTreeSet<i64>,
        charges: &mut Charges,
    ) -> Result<(), String> {
        let [
            cost,
            currency,
            start,
            end,
            category,
            service,
            id,
            name,
            others @ ..,
        ] = row;
        if cost.is_empty() {
            self.rows_without_cost += 1;
            return Ok(());
        }
        let within = |column: &'static str| move |why: String| format!("{column}: {why}");
        let cost = notation.amount(cost).map_err(within("EffectiveCost"))?;
        Currency::agree(&mut self.currency, currency).map_err(within("BillingCurrency"))?;
        let start = notation.time(start).map_err(within("ChargePeriodStart"))?;
        let end = match end {
            "" => start,
            end => notation.time(end).map_err(within("ChargePeriodEnd"))?,
        };
        if left_out.contains(&start.0.div_euclid(DAY_MS)) {
            return Ok(());
        }
        // A later export may correct a cost. Without a resource, nothing else tells charges apart.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let identity = hasher.hash_one((
            start.0,
            category,
            service,
            id,
            others,
            id.is_empty().then_some(cost),
        ));
        charges.add(start.0, identity, hasher.hash_one((identity, cost)));
        self.rows += 1;
        self.total += cost;
        widen(&mut self.period, start, end.max(start));

        let is_usage = category.is_empty() || category.eq_ignore_ascii_case("usage");
        // A charge for a whole month is no spend of its first day. One day a year has 25 hours.
        let is_daily = is_usage && end.since_ms(start) <= DAY_MS + HOUR_MS;
        let day = is_daily.then(|| start.0.div_euclid(DAY_MS));
        self.add_to_service(service, day, cost)?;

        let mut key = resource_key(id);
        // Google's bill identifies an instance by a number, and Kubernetes by its name.
        if !self.resources.contains_key(&key) && id.contains("compute.googleapis.com/") {
            key = resource_key(name);
        }
        if let Some(resource) = self.resources.get_mut(&key) {
            resource.is_billed = true;
            resource.total += cost;
            if is_usage && end > start {
                resource.usage += cost;
                widen(&mut resource.period, start, end);
            }
            if let Some(day) = day {
                *resource.days.entry(day).or_default() += cost;
                if resource.days.len() > 2 {
                    resource.days.pop_first();
                }
            }
        }
        Ok(())
    }

    fn add_to_service(
        &mut self,
        name: &str,
        day: Option<i64>,
        cost: Decimal,
    ) -> Result<(), String> {
        let name = match &name[..name.floor_char_boundary(SERVICE_BYTES_MAX)] {
            "" => "(no service)",
            name => name,
        };
        let service = self
            .services
            .entry(name.replace(char::is_whitespace, " ").trim().to_owned())
            .or_default();
        service.total += cost;
        if let Some(day) = day {
            self.daily_sums += usize::from(!service.days.contains_key(&day));
            *service.days.entry(day).or_default() += cost;
        }
        if self.services.len() > SERVICES_MAX || self.daily_sums > DAILY_SUMS_MAX {
            return Err(format!(
                "the limit is {SERVICES_MAX} services and {DAILY_SUMS_MAX} pairs of service and \
                 day; use a shorter bill"
            ));
        }
        Ok(())
    }

    /// Returns the number of the last day with usage, which may be incomplete.
    pub(super) fn last_day(&self) -> Option<i64> {
        let services = self.services.values();
        let last_days = services.filter_map(|service| service.days.keys().next_back());
        last_days.max().copied()
    }
}

fn widen(period: &mut Option<(Timestamp, Timestamp)>, start: Timestamp, end: Timestamp) {
    let (from, until) = period.unwrap_or((start, end));
    *period = Some((from.min(start), until.max(end)));
}

/// Returns what a `ResourceId` and a node's `providerID` have in common: Azure's path, or else the
/// last segment, such as `i-0abc`.
pub(super) fn resource_key(id: &str) -> String {
    let id = id.to_ascii_lowercase();
    let Some((_, path)) = id.split_once("/subscriptions/") else {
        return id.rsplit('/').next().unwrap_or_default().to_owned();
    };
    // Azure bills a scale set as a whole.
    match path.split_once("/virtualmachines/") {
        Some((set, _)) if set.contains("/virtualmachinescalesets/") => set.to_owned(),
        _ => path.to_owned(),
    }
}
