//! How Kubernetes names the pods of a workload.

/// The characters of the suffixes that Kubernetes generates.
const SUFFIX_ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_BYTES: usize = 5;
/// The API server cuts what precedes the suffix here, even within a word or a hash.
pub(crate) const BASE_BYTES_MAX: usize = 58;
/// The hash of a template is a number of 32 bits, with a character for each decimal digit.
const HASH_BYTES: std::ops::RangeInclusive<usize> = 5..=10;
/// A scheduled Job's name ends with its time in minutes.
const MINUTES_BYTES: usize = 8;

fn is_generated(text: &str) -> bool {
    text.chars().all(|c| SUFFIX_ALPHABET.contains(c))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn after_name<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.strip_prefix(name)?.strip_prefix('-')
}

/// Returns true if a workload could have given a pod this name.
pub(super) fn is_named_after(pod: &str, kind: &str, name: &str) -> bool {
    let has_ordinal = after_name(pod, name).is_some_and(is_number);
    let base = pod
        .split_at_checked(pod.len().saturating_sub(SUFFIX_BYTES))
        .and_then(|(base, suffix)| is_generated(suffix).then_some(base))
        .unwrap_or_default();
    let is_cut = base.len() == BASE_BYTES_MAX;
    // An indexed Job cuts its own name, so that the index stays.
    let before_index = || {
        let (rest, index) = base.strip_suffix('-')?.rsplit_once('-')?;
        is_number(index).then(|| &base[..rest.len() + usize::from(!is_cut)])
    };
    let fits = |base: &str| is_base_of(base, is_cut, kind, name);
    match kind {
        "Pod" => false,
        "StatefulSet" => has_ordinal,
        "Deployment" | "Rollout" | "DaemonSet" | "ReplicaSet" => fits(base),
        "Job" | "CronJob" | "DeploymentConfig" => fits(base) || before_index().is_some_and(fits),
        // Operators do both.
        _ => has_ordinal || fits(base),
    }
}

/// Returns true if `base` is `NAME-`, `NAME-HASH-` or `NAME-MINUTES-`, or the start of it if it is cut.
fn is_base_of(base: &str, is_cut: bool, kind: &str, name: &str) -> bool {
    let Some(rest) = after_name(base, name) else {
        return is_cut && name.starts_with(base);
    };
    let (middle, is_whole) = match rest.strip_suffix('-') {
        Some(middle) => (middle, true),
        None if is_cut => (rest, false),
        None => return rest.is_empty() && !["Deployment", "Rollout", "CronJob"].contains(&kind),
    };
    // No hash has a 2 or a 3, and every time until 2046 begins with one.
    let is_minutes = is_number(middle) && middle.starts_with(['2', '3']);
    match kind {
        _ if rest.is_empty() => true,
        "CronJob" => is_minutes && (middle.len() == MINUTES_BYTES || !is_whole),
        "Deployment" | "Rollout" => {
            let has_length =
                HASH_BYTES.contains(&middle.len()) || !is_whole && middle.len() < *HASH_BYTES.end();
            has_length && is_generated(middle) && !is_minutes
        }
        _ => false,
    }
}

pub(super) fn cron_job_of(job: &str) -> Option<(&str, &str)> {
    let (name, minutes) = job.rsplit_once('-')?;
    (minutes.len() == MINUTES_BYTES && is_number(minutes)).then_some(("CronJob", name))
}

/// Guesses the workload from a pod's name alone.
pub(super) fn workload_by_name(pod: &str) -> Option<(&str, &str)> {
    let (stem, suffix) = pod.rsplit_once('-')?;
    if suffix.len() != SUFFIX_BYTES || !is_generated(suffix) {
        return suffix
            .parse::<u32>()
            .is_ok()
            .then_some(("StatefulSet", stem));
    }
    cron_job_of(stem).or(match stem.rsplit_once('-') {
        Some((name, hash)) if hash.len() >= 6 && is_generated(hash) => Some(("Deployment", name)),
        _ => Some(("DaemonSet", stem)),
    })
}
