//! Pure functions that describe which data are stale or missing while a component of Picket is
//! down.
//!
//! Stale data would suggest that all is quiet, so the headline reports a silent component instead
//! of the usual summary.

use crate::project::PolledState;
use crate::wire;
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::time::{Timestamp, format_duration_ms};

/// Maximum number of components named in the headline. The status bar at the top of the page names
/// all of them.
const COMPONENTS_IN_HEADLINE_MAX: usize = 3;

/// When the coordinator or the bus last responded to a poll.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct LastResponse {
    /// The time on the mesh's clock, which a demo may speed up. `None` before the first answer.
    pub at: Option<Timestamp>,
    /// True if the last answer is too long ago to show the data as current.
    pub is_old: bool,
}

impl LastResponse {
    /// The state before the first answer.
    pub const NEVER: Self = Self {
        at: None,
        is_old: true,
    };
}

/// Returns one or two sentences that say why the data are old or incomplete, or an
/// empty string if they are not.
///
/// The text changes at most once a minute, because screen readers read every change aloud.
#[must_use]
pub fn describe_outage(polled: &PolledState, now: Timestamp) -> String {
    let silent = |name: &str, answered: LastResponse, missing: &str| match answered.at {
        Some(at) => format!(
            "The {name} has not answered for {}: {missing}.",
            format_minutes(now.since_ms(at))
        ),
        None => format!("The {name} has not answered yet."),
    };
    let mut sentences = Vec::new();
    if polled.coordinator.is_old {
        sentences.push(silent(
            "coordinator",
            polled.coordinator,
            "the page shows the last known state",
        ));
    }
    if polled.bus.is_old {
        sentences.push(silent(
            "bus",
            polled.bus,
            &Part::Bus.describe_outage_effect(),
        ));
    }
    // While the coordinator or the bus is down, components that depend on it fail too. Do not
    // report those failures separately.
    let is_known = !sentences.is_empty();
    let is_news = |state: &&PartState| {
        state.part != Part::Bus
            && state.standing.is_unhealthy()
            && !(is_known && state.standing == PartHealth::Failing)
    };
    let trouble: Vec<&PartState> = polled.parts.iter().filter(is_news).collect();
    match trouble.as_slice() {
        [] => {}
        [one] => sentences.push(format!(
            "The {}: {}.",
            describe_component_health(one, now),
            one.part.describe_outage_effect()
        )),
        // All parts of a cluster share its link.
        many @ [first, ..]
            if let Some(cluster) = first.part.cluster()
                && many.iter().all(|one| {
                    one.part.cluster() == Some(cluster) && one.standing == PartHealth::Silent
                }) =>
        {
            let age = first
                .since()
                .map(|since| format!(" for {}", format_minutes(now.since_ms(since))));
            sentences.push(format!(
                "The cluster {cluster} has been unreachable{}.",
                age.unwrap_or_default()
            ));
        }
        many => {
            let named: Vec<_> = many
                .iter()
                .take(COMPONENTS_IN_HEADLINE_MAX)
                .map(|state| state.part.title())
                .collect();
            let more = if many.len() > COMPONENTS_IN_HEADLINE_MAX {
                format!(" and {} more", many.len() - COMPONENTS_IN_HEADLINE_MAX)
            } else {
                String::new()
            };
            sentences.push(format!(
                "{} Picket components are not working: {}{more}.",
                many.len(),
                named.join(", ")
            ));
        }
    }
    sentences.join(" ")
}

/// Returns for example `SRE agent has been silent for 2 min`.
fn describe_component_health(state: &PartState, now: Timestamp) -> String {
    let title = state.part.title();
    let age = state
        .since()
        .map(|since| format!(" for {}", format_minutes(now.since_ms(since))))
        .unwrap_or_default();
    match state.standing {
        PartHealth::Failing => format!("{title} has been failing{age}"),
        PartHealth::Unheard => format!("{title} has not reported yet"),
        _ => format!("{title} has been silent{age}"),
    }
}

/// Formats a duration so that the text changes at most once a minute.
pub fn format_minutes(ms: i64) -> String {
    match ms {
        ..60_000 => "less than a minute".to_owned(),
        60_000..120_000 => "a minute".to_owned(),
        _ => format_duration_ms(ms - ms % 60_000),
    }
}

/// Converts component health into the form that the page shows.
#[must_use]
pub fn to_component_views(states: &[PartState]) -> Vec<wire::Part> {
    let part = |state: &PartState| {
        let is_trouble = state.standing.is_unhealthy();
        // An error from before the last success would pass for the reason of a later silence.
        let failure = state
            .failure
            .as_ref()
            .filter(|one| Some(one.at) >= state.succeeded_at);
        wire::Part {
            id: state.part.to_string(),
            title: state.part.title(),
            standing: state.standing.as_str().to_owned(),
            is_trouble,
            // For a healthy component, this time would change with every poll and cause constant
            // updates.
            since_ms: state.since().filter(|_| is_trouble).map(|at| at.0),
            error: failure
                .map(|failure| failure.why.clone())
                .unwrap_or_default(),
            error_at_ms: failure.map(|failure| failure.since.0),
            missing: if is_trouble {
                state.part.describe_outage_effect()
            } else {
                String::new()
            },
        }
    };
    states.iter().map(part).collect()
}

/// Marks the age of a cluster's data as unknown if its observer, the gateway, the bus or the
/// coordinator is down.
#[must_use]
pub fn mark_unknown_freshness(
    mut freshness: wire::Freshness,
    polled: &PolledState,
) -> wire::Freshness {
    let down = polled
        .parts
        .iter()
        .filter(|one| one.standing.is_unhealthy());
    let down: std::collections::BTreeSet<_> = down.map(|one| &one.part).collect();
    let is_down = |part: &Part| down.contains(part);
    let all = polled.coordinator.is_old || polled.bus.is_old || is_down(&Part::Gateway);
    for cluster in &mut freshness.clusters {
        let name = || cluster.cluster.as_str().into();
        let is_unknown = all
            || is_down(&Part::Observer { cluster: name() })
            || is_down(&Part::ClusterGateway { cluster: name() });
        cluster.unknown = is_unknown;
    }
    freshness
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::AgentKind;

    const NOW: Timestamp = Timestamp(1_767_600_000_000);

    fn component_state(part: Part, standing: PartHealth, silent_s: i64) -> PartState {
        PartState {
            blind_spots: Vec::new(),
            version: String::new(),
            part,
            standing,
            succeeded_at: Some(NOW.plus_ms(-silent_s * 1000)),
            failure: None,
            instance: "host:1".into(),
        }
    }

    fn silent(part: Part, silent_s: i64) -> PartState {
        component_state(part, PartHealth::Silent, silent_s)
    }

    fn observer(cluster: &str) -> Part {
        Part::Observer {
            cluster: cluster.into(),
        }
    }

    fn polled(parts: Vec<PartState>) -> PolledState {
        PolledState {
            parts,
            ..PolledState::default()
        }
    }

    fn outage_text(parts: Vec<PartState>) -> String {
        describe_outage(&polled(parts), NOW)
    }

    #[test]
    fn names_silent_component_and_impact() {
        let sre = Part::Agent {
            kind: AgentKind::Sre,
        };
        let working = component_state(sre.clone(), PartHealth::Working, 1);
        let unknown = component_state(Part::Gateway, PartHealth::Unknown, 500);
        assert_eq!(outage_text(vec![working, unknown]), "");
        assert_eq!(
            outage_text(vec![silent(sre.clone(), 130)]),
            "The SRE agent has been silent for 2 min: new faults are not detected."
        );
        let failing = component_state(observer("east"), PartHealth::Failing, 40);
        let said = outage_text(vec![failing]);
        let start =
            "The observer of east has been failing for less than a minute: east is not watched";
        assert!(said.starts_with(start), "{said}");
        let many = [Part::Gateway, sre, Part::Chat, Part::Dashboard];
        assert_eq!(
            outage_text(many.map(|part| silent(part, 60)).to_vec()),
            "4 Picket components are not working: gateway, SRE agent, chat and 1 more."
        );
    }

    #[test]
    fn omits_failures_caused_by_coordinator_outage() {
        let chat = component_state(Part::Chat, PartHealth::Failing, 300);
        let mut polled = polled(vec![chat, silent(Part::Gateway, 300)]);
        polled.coordinator = LastResponse {
            at: Some(NOW.plus_ms(-300_000)),
            is_old: true,
        };
        let said = describe_outage(&polled, NOW);
        assert!(
            said.starts_with("The coordinator has not answered for 5 min:")
                && said.contains("The gateway has been silent"),
            "{said}"
        );
        assert!(!said.contains("chat"), "{said}");
    }

    #[test]
    fn freshness_is_unknown_during_outage() {
        let clusters = ["east", "west"].map(|name| wire::ClusterFreshness {
            cluster: name.into(),
            ..Default::default()
        });
        let old = LastResponse {
            at: Some(NOW),
            is_old: true,
        };
        let without = |part| polled(vec![silent(part, 60)]);
        let mut without_bus = polled(Vec::new());
        without_bus.bus = old;
        let mut without_coordinator = polled(Vec::new());
        without_coordinator.coordinator = old;
        for (down, polled, expected) in [
            ("nothing", PolledState::default(), [false, false]),
            ("an observer", without(observer("west")), [false, true]),
            ("the gateway", without(Part::Gateway), [true, true]),
            ("the bus", without_bus, [true, true]),
            ("the coordinator", without_coordinator, [true, true]),
        ] {
            let freshness = wire::Freshness {
                clusters: clusters.to_vec(),
                ..Default::default()
            };
            let marked = mark_unknown_freshness(freshness, &polled).clusters;
            let unknown: Vec<_> = marked.iter().map(|cluster| cluster.unknown).collect();
            assert_eq!(unknown, expected, "{down} is down");
        }
    }
}
