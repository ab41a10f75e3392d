//! Opens price sheets and bills.

use anyhow::{Context as _, ensure};
use picket_agent_finops::cost::{Bill, PriceSheet, PriceSources};
use picket_agent_finops::price::{PriceBasis, Prices};
use picket_core::config::CostSettings;
use picket_inventory::{ClusterObjects, Kind};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The files that say what nodes cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct PriceFiles {
    /// Price sheet: a CSV file with the columns instance_type and hourly_price.
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
    /// FOCUS billing files in CSV, plain or compressed with gzip, or folders of them.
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
        let mut seen = BTreeSet::new();
        for named in &self.bill {
            for path in files_at(named)? {
                let name = || path.display().to_string();
                let is_new = seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone()));
                ensure!(is_new, "{}: is named twice, and would count twice", name());
                bill = bill.add_file(&mut open(&path)?).with_context(name)?;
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

/// Returns the file itself, or the CSV files in a folder.
fn files_at(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let unreadable = || format!("{}: cannot be read", path.display());
    let mut files = Vec::new();
    for entry in path.read_dir().with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if !name.starts_with('.') && (name.ends_with(".csv") || name.ends_with(".csv.gz")) {
            files.push(entry.path());
        }
    }
    ensure!(
        !files.is_empty(),
        "{}: has no .csv or .csv.gz file",
        path.display()
    );
    files.sort();
    Ok(files)
}
