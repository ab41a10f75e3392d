//! `picket backup` and `picket restore`: saves the coordinator's state to a file, and starts a new
//! coordinator group from it.

use super::{current_user, user_client};
use crate::roles;
use crate::roles::coordinator::backup_series;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_coordinator::backup::{self, Backup, NewGroupOptions};
use picket_coordinator::pki;
use picket_coordinator::tls::TlsIdentity;
use picket_core::access::AccessChange;
use picket_core::coordination::{Command, CoordinatorStatus};
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use picket_core::restore::RestoreView;
use std::path::PathBuf;

/// Save the coordinator's state in a file, a folder or an S3 bucket.
#[derive(Clone, Debug, clap::Args)]
pub struct BackupOptions {
    /// File to write. An existing file is replaced only when the new backup is complete.
    #[arg(required_unless_present = "to")]
    file: Option<PathBuf>,
    /// Write picket-TIME.backup and latest.backup to this folder or to s3://BUCKET/PREFIX. Uses the
    /// certificate `backup` if mesh.pki_dir has it.
    #[arg(long, conflicts_with = "file", value_name = "PLACE")]
    to: Option<PathBuf>,
    /// Keep only this many backups in the folder of --to.
    #[arg(long, conflicts_with = "file", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Saves the coordinator's state at a committed revision. Once the file is on disk, the coordinator
/// is informed.
///
/// # Errors
/// Returns an error if no node provides a backup, if it arrives damaged, or if the file cannot be
/// written.
pub async fn back_up(wiring: &Wiring, options: &BackupOptions) -> anyhow::Result<()> {
    let place = options.to.as_ref().or(options.file.as_ref());
    let place = place.context("a file or --to is required")?;
    let client = if options.to.is_some() && wiring.pki_dir().join("backup.key").exists() {
        wiring.coordinator_client(&Principal::Backup)?
    } else {
        user_client(wiring)?
    };
    let bytes = client.backup().await?;
    let head = Backup::from_bytes(place, &bytes)
        .context("the coordinator sent an invalid backup, which was not saved")?
        .head;
    let file = if options.to.is_some() {
        backup_series::add(place, head.taken_at, &bytes, options.keep).await?
    } else {
        backup::save(place, &bytes)?;
        place.clone()
    };
    // Tell the coordinator only after the file is saved, because actuators then delete the journal
    // records that the backup covers.
    super::submit_with_client(
        &client,
        Command::BackupTaken {
            revision: head.revision,
        },
    )
    .await
    .with_context(|| {
        format!(
            "{} was saved, but the coordinator has not recorded it: take another backup",
            file.display()
        )
    })?;
    if options.json {
        return super::print_json(
            &serde_json::json!({ "file": file, "bytes": bytes.len(), "head": head }),
        );
    }
    println!(
        "{}: everything up to revision {}, {} bytes, cluster {}",
        file.display(),
        head.revision,
        bytes.len(),
        head.cluster_id
    );
    Ok(())
}

/// Start a new coordinator group from a backup, or show the progress of a restore.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct RestoreOptions {
    #[command(subcommand)]
    command: Option<RestoreCommand>,
    /// Backup to restore, a file or s3://BUCKET/KEY. The new group starts with one node; add more with
    /// `picket member add`.
    #[arg(required = true)]
    file: Option<PathBuf>,
    /// Id of the new group's first node in mesh.coordinators. Use an id that the old group never
    /// used, unless the CA is also new.
    #[arg(long, required = true)]
    id: Option<u64>,
    /// Data directory of the node, which must be empty or new. Defaults to coordinator-ID in
    /// mesh.data_dir.
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Restore epoch of the new group. Must be higher than all earlier epochs, including those of
    /// other restores. Defaults to the backup's epoch plus one.
    #[arg(long)]
    restore_epoch: Option<u64>,
    /// Id of the coordinator cluster that made the backup. Required if that cluster used a
    /// different CA.
    #[arg(long, value_name = "CLUSTER_ID")]
    from_cluster: Option<String>,
    /// Keep the key that signs permits, so that actuators need no new file.
    #[arg(long)]
    keep_permit_key: bool,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum RestoreCommand {
    /// Show what must still happen after a restore before `picket resume` can release STOP.
    Status,
    /// Put the backup's role bindings and joined clusters in force. First remove those that you had
    /// removed after the backup was taken.
    Confirm,
    /// Finish the restore without the lost journal of a cluster's actuator. The results of its
    /// actions become unknown.
    Waive {
        /// Name of the cluster.
        cluster: String,
        /// Reason for the audit log.
        #[arg(long)]
        why: String,
    },
}

/// Starts a restore, or shows its progress.
///
/// # Errors
/// Returns an error if the backup is damaged or belongs to another cluster, if the options
/// contradict it, or if the coordinator does not answer or refuses.
pub async fn restore(wiring: &Wiring, options: &RestoreOptions) -> anyhow::Result<()> {
    match &options.command {
        Some(RestoreCommand::Status) => {
            print_status(&user_client(wiring)?.status().await?, options.json)
        }
        Some(RestoreCommand::Confirm) => {
            super::submit_as_user(wiring, AccessChange::ConfirmRestoredAccess.into()).await?;
            print_status(&user_client(wiring)?.status().await?, options.json)
        }
        Some(RestoreCommand::Waive { cluster, why }) => {
            super::submit_as_user(
                wiring,
                Command::WaiveJournal {
                    cluster: cluster.as_str().into(),
                    why: why.clone(),
                },
            )
            .await?;
            print_status(&user_client(wiring)?.status().await?, options.json)
        }
        None => start_restore(wiring, options).await,
    }
}

async fn start_restore(wiring: &Wiring, options: &RestoreOptions) -> anyhow::Result<()> {
    let (Some(file), Some(id)) = (&options.file, options.id) else {
        bail!("a backup file and --id are required")
    };
    let by = current_user();
    // The command only writes local files, so no server authenticates the user. Check here that the
    // user who is recorded as responsible has a certificate of this mesh.
    TlsIdentity::read(wiring.pki_dir(), &by)
        .with_context(|| format!("{by} needs a certificate to restore a backup"))?;
    let address = wiring
        .config
        .mesh
        .coordinators
        .get(&id)
        .with_context(|| format!("mesh.coordinators has no node {id}"))?;
    let ca = picket_files::read_text(wiring.pki_dir().join("ca.pem"))
        .with_context(|| format!("{}: no ca.pem", wiring.pki_dir().display()))?;
    let default_dir =
        || PathBuf::from(&wiring.config.mesh.data_dir).join(format!("coordinator-{id}"));
    let group = NewGroupOptions {
        id,
        address: address.clone(),
        data_dir: options.data_dir.clone().unwrap_or_else(default_dir),
        pki_dir: wiring.pki_dir().to_owned(),
        settings: roles::coordinator::state_machine_settings(
            &wiring.config,
            pki::is_demonstration_ca(&ca)?,
        ),
        by,
        restore_epoch: options.restore_epoch,
        from_cluster: options.from_cluster.clone(),
        keeps_permit_key: options.keep_permit_key,
        at: wiring.clock_fn()(),
    };
    let founded = backup::restore(backup_series::read(file).await?, &group)
        .with_context(|| format!("nothing was restored from {}", file.display()))?;
    if options.json {
        return super::print_json(&founded);
    }
    println!(
        "node {id} starts restore epoch {} from revision {}. STOP is set, and all agents are in \
         Observe.",
        founded.restore_epoch, founded.backup_revision
    );
    if founded.is_permit_key_new {
        println!(
            "The permit-signing key is new: copy permit-signing.key to every coordinator and \
             permit-verify.pub to every actuator, then restart them."
        );
    }
    println!(
        "Next: start `picket coordinator --id {id}`, add other nodes (`picket member add`), then \
         follow `picket restore status`."
    );
    Ok(())
}

fn print_status(status: &CoordinatorStatus, json: bool) -> anyhow::Result<()> {
    if json {
        return super::print_json(
            &serde_json::json!({ "restore_epoch": status.restore_epoch, "now": status.now, "restore": status.restore }),
        );
    }
    let Some(RestoreView {
        by,
        since,
        ready_at,
        fences_missing,
        journals_missing,
        unknown_acts,
        unknown_acts_total,
        is_access_unconfirmed,
    }) = &status.restore
    else {
        println!(
            "restore epoch {}: no restore in progress",
            status.restore_epoch
        );
        return Ok(());
    };
    println!(
        "restore epoch {}, restored by {by} at {since}",
        status.restore_epoch
    );
    let names = |list: &[picket_core::ids::ClusterName]| {
        list.iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut is_ready = true;
    if *is_access_unconfirmed {
        is_ready = false;
        println!(
            "- roles and joined clusters are suspended: check `picket role ls` and `picket cluster \
             ls`, remove what you had removed after the backup, and run `picket restore confirm`"
        );
    }
    if !fences_missing.is_empty() {
        is_ready = false;
        println!(
            "- fencing tokens are not raised yet in: {} (their actuators raise them at startup)",
            names(fences_missing)
        );
    }
    if !journals_missing.is_empty() {
        is_ready = false;
        println!(
            "- journals are missing from: {} (their actuators send them; if one is lost, run \
             `picket restore waive`)",
            names(journals_missing)
        );
    }
    if status.now < *ready_at {
        is_ready = false;
        println!(
            "- actions and cooldowns from before the restore may last for another {:.0} s",
            ready_at.since_ms(status.now) as f64 / 1000.0
        );
    }
    if *unknown_acts_total > 0 {
        let listed = unknown_acts
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        println!(
            "{unknown_acts_total} actions from before the restore are not in the backup; check \
             their targets: {listed}"
        );
    }
    if is_ready {
        println!("the restore is complete: run `picket resume` to release STOP");
    }
    Ok(())
}
