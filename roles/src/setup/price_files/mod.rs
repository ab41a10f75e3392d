//! Opens price sheets and bills.

mod exports;

use anyhow::{Context as _, ensure};
use picket_agent_finops::cost::{Bill, PriceSheet, PriceSources, find_repeats};
use picket_agent_finops::price::{PriceBasis, Prices};
use picket_core::config::CostSettings;
use picket_inventory::{ClusterObjects, Kind, pluralise};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The files that say what nodes cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct PriceFiles {
    /// Price sheet: a CSV file with the columns instance_type and hourly_price.
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
    /// FOCUS billing files in CSV, plain or compressed with gzip, or the folders to which a provider exports them.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    bill: Vec<PathBuf>,
}

impl From<&CostSettings> for PriceFiles {
    fn from(settings: &CostSettings) -> Self {
        let sheet = &settings.price_sheet;
        Self {
            prices: (!sheet.is_empty()).then(|| PathBuf::from(sheet)),
            bill: settings.bills.iter().map(PathBuf::from).collect(),
        }
    }
}

impl PriceFiles {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.prices.is_none() && self.bill.is_empty()
    }

    #[must_use]
    pub const fn has_bill(&self) -> bool {
        !self.bill.is_empty()
    }

    /// Returns false for a pipe, which gives its content only once.
    pub fn can_be_read_again(&self) -> bool {
        self.bill
            .iter()
            .chain(&self.prices)
            .all(|path| path.is_file() || path.is_dir())
    }

    /// Returns the prices of one cluster, or the default prices if no file is named.
    ///
    /// # Errors
    /// Returns an error if a file cannot be used, or prices none of the nodes.
    pub fn prices(&self, cluster: &ClusterObjects) -> anyhow::Result<Prices> {
        let prices = self.read(Bill::for_nodes_of([cluster]))?.prices(cluster);
        ensure!(
            self.is_empty() || prices.basis != PriceBasis::Default,
            "--prices and --bill need the cluster's nodes, but {}",
            cluster.why_unknown(Kind::Node).unwrap_or_else(|| {
                "the files have the instance type or providerID of none".to_owned()
            })
        );
        Ok(prices)
    }

    /// Reads the files, and adds the bills to `bill`. A large bill blocks the thread for minutes.
    ///
    /// # Errors
    /// Returns an error that names the file and the cause.
    pub fn read(&self, mut bill: Bill) -> anyhow::Result<PriceSources> {
        let mut sources = PriceSources::default();
        if let Some(path) = &self.prices {
            let sheet = PriceSheet::read(&mut open(path)?);
            sources.sheet = Some(sheet.with_context(|| path.display().to_string())?);
        }
        let (paths, mut files) = exports::list(&self.bill, &mut sources.notes)?;
        let (empty, none) = (bill.clone(), BTreeSet::new());
        let add = |bill: &mut Bill, path: &Path, left_out: &_| {
            (bill.add_file(&mut open(path)?, left_out)).with_context(|| path.display().to_string())
        };
        for (path, file) in paths.iter().zip(&mut files) {
            file.charges = add(&mut bill, path, &none)?;
        }
        let repeats = find_repeats(&files);
        if let Some((first, repeated)) = repeats.first_key_value() {
            sources.notes.push(format!(
                "repeated charges in {} count once: {} repeats {}",
                pluralise(repeats.len(), "file"),
                paths[*first].display(),
                paths[repeated.by].display()
            ));
            bill = empty;
            for (at, path) in paths.iter().enumerate() {
                add(
                    &mut bill,
                    path,
                    repeats.get(&at).map_or(&none, |repeated| &repeated.days),
                )?;
            }
        }
        ensure!(
            !self.has_bill() || bill.rows > 0,
            "the bill has no row with an EffectiveCost"
        );
        sources.bill = self.has_bill().then_some(bill);
        Ok(sources)
    }
}

fn open(path: &Path) -> anyhow::Result<File> {
    File::open(path).with_context(|| format!("{}: cannot be read", path.display()))
}
