//! Tables with the evidence for a diagnosis, the other possible causes and the anomalies.

use crate::format;
use crate::wire::{Anomaly, Candidate, Evidence};
use leptos::prelude::*;

/// Length of the bar for the strongest evidence, in pixels. Bars extend from a central axis: to the
/// right if the evidence supports the cause, otherwise to the left.
const BAR_LENGTH_MAX: f64 = 36.0;

/// Lists the evidence for and against the cause, strongest first.
#[component]
pub fn EvidenceTable(evidence: Vec<Evidence>) -> impl IntoView {
    if evidence.is_empty() {
        return view! { <p class="empty">"The diagnosis cites no evidence."</p> }.into_any();
    }
    let heaviest = evidence.iter().map(|e| e.weight.abs()).fold(0.1, f64::max);
    view! {
        <table class="evidence">
            <thead>
                <tr>
                    <th scope="col" title="Contribution to the log-odds of the cause; negative values count against it">"Weight"</th>
                    <th scope="col">"Evidence"</th>
                    <th scope="col">"Source"</th>
                    <th scope="col">"Time"</th>
                </tr>
            </thead>
            <tbody>{evidence.into_iter().map(|e| evidence_row(e, heaviest)).collect_view()}</tbody>
        </table>
    }
    .into_any()
}

fn evidence_row(of: Evidence, heaviest: f64) -> impl IntoView {
    let length = (of.weight.abs() / heaviest * BAR_LENGTH_MAX).max(1.0);
    let against = of.weight < 0.0;
    let x = if against {
        BAR_LENGTH_MAX - length
    } else {
        BAR_LENGTH_MAX
    };
    view! {
        <tr id=of.id.clone()>
            <td class="weight">
                <svg width=BAR_LENGTH_MAX * 2.0 height="12" aria-hidden="true">
                    <rect x=x y="2" width=length height="8" class=if against { "against" } else { "for" } />
                    <line x1=BAR_LENGTH_MAX x2=BAR_LENGTH_MAX y1="0" y2="12" class="axis" />
                </svg>
                <span class="num">{format::signed_number(of.weight)}</span>
                <span class="small quiet">{if against { "against" } else { "for" }}</span>
            </td>
            <td>{of.text}</td>
            <td class="small quiet">{of.source}</td>
            <td class="small quiet num" title=format::full_timestamp(of.at_ms)>{format::time(of.at_ms)}</td>
        </tr>
    }
}

/// Lists the possible causes with their probabilities.
#[component]
pub fn PossibleCausesTable(ranking: Vec<Candidate>) -> impl IntoView {
    if ranking.is_empty() {
        return view! { <p class="empty">"No possible cause was found."</p> }.into_any();
    }
    view! {
        <table class="ranking">
            <tbody>
                {ranking.into_iter().map(|c| view! {
                    <tr>
                        <td class="num right">{format::percent(c.probability)}</td>
                        <td><svg width="80" height="8" aria-hidden="true"><rect x="0" y="0" width="80" height="8" class="track" /><rect x="0" y="0" width=80.0 * c.probability.clamp(0.0, 1.0) height="8" class="for" /></svg></td>
                        <td>{c.cause}</td>
                        <td class="small quiet">{c.service}</td>
                    </tr>
                }).collect_view()}
            </tbody>
        </table>
    }
    .into_any()
}

/// Lists the values that deviate from their baselines.
#[component]
pub fn AnomalyTable(anomalies: Vec<Anomaly>, more: usize) -> impl IntoView {
    if anomalies.is_empty() {
        return view! { <p class="empty">"No current anomalies."</p> }.into_any();
    }
    view! {
        <table>
            <thead>
                <tr>
                    <th scope="col">"Since"</th>
                    <th scope="col">"Service"</th>
                    <th scope="col">"Symptom"</th>
                    <th scope="col" class="right" title="In the unit of the series">"Observed"</th>
                    <th scope="col" class="right">"Expected"</th>
                    <th scope="col" class="right" title="How many standard deviations from the learned baseline">"σ"</th>
                </tr>
            </thead>
            <tbody>
                {anomalies.into_iter().map(|a| view! {
                    <tr>
                        <td class="num small quiet">{format::time(a.onset_ms)}</td>
                        <td>{format::short_service(&a.service)}</td>
                        <td>{a.symptom}<span class="small quiet series" title=a.series.clone()>{a.series.clone()}</span></td>
                        <td class="num right">{format::metric_value(a.value)}</td>
                        <td class="num right quiet">{format::metric_value(a.expected)}</td>
                        <td class="num right">{format!("{:.1}", a.score)}</td>
                    </tr>
                }).collect_view()}
            </tbody>
        </table>
        {(more > 0).then(|| view! { <p class="small quiet">{format!("and {more} more")}</p> })}
    }
    .into_any()
}
