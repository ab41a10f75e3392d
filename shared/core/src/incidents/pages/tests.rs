//! Drives `due_steps` through random nights. The receivers keep their own account of what they got.

use super::*;
use crate::selector::Selector;
use crate::steering::{IncidentRef, Mute, MutedPages, Steering};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const WORKLOADS: [(&str, &str); 3] = [("shop", "cart"), ("shop", "db"), ("pay", "ledger")];
const SRE: Author = Author::Agent(AgentKind::Sre);

fn need(workload: usize, incident: &str, severity: u8, since: i64, is_observers: bool) -> Need {
    let (namespace, name) = WORKLOADS[workload];
    let page = ProblemPage {
        workload: ServiceId::new("east", namespace, name),
        incident: incident.into(),
        severity: severity.try_into().unwrap(),
        summary: String::new(),
        next_step: String::new(),
        since: Timestamp(since),
        over_at: None,
        sent_by_agent: !is_observers,
        has_recovered: false,
        is_about_action: false,
        context: PageContext::default(),
    };
    Need::new(page.following(None), is_observers)
}

fn mute(namespace: &str, until: i64) -> Mute {
    Mute {
        id: "mute-1".into(),
        pages: MutedPages::Workloads(Selector {
            namespaces: vec![namespace.to_owned()],
            ..Selector::default()
        }),
        scopes: BTreeSet::from([Default::default()]),
        by: "kim".into(),
        why: "known".into(),
        since: Timestamp(0),
        until: Timestamp(until),
        is_partial: false,
    }
}

#[derive(Clone, Debug)]
enum Event {
    Open(usize, u8, bool),
    Worsen(usize),
    Merge(usize, usize),
    Handle(usize),
    End(usize),
    Mute(usize, i64),
    /// A receiver fails, or works again.
    Fail(usize),
    /// The sender starts anew, before it can read the bus.
    Restart,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (0..3_usize, 1..=4_u8, any::<bool>()).prop_map(|(w, s, o)| Event::Open(w, s, o)),
        3 => (0..9_usize).prop_map(Event::Worsen),
        1 => (0..9_usize, 0..9_usize).prop_map(|(a, b)| Event::Merge(a, b)),
        1 => (0..9_usize).prop_map(Event::Handle),
        2 => (0..9_usize).prop_map(Event::End),
        1 => (0..3_usize, 1..6_i64).prop_map(|(w, ms)| Event::Mute(w, ms)),
        2 => (0..4_usize).prop_map(Event::Fail),
        1 => Just(Event::Restart),
    ]
}

#[derive(Default)]
struct World {
    needs: Vec<Need>,
    steering: Steering,
    now: i64,
}

impl World {
    fn open_need(&mut self, nth: usize) -> Option<&mut Need> {
        let open = self.needs.iter_mut().filter(|n| n.page.over_at.is_none());
        let mut open = Vec::from_iter(open);
        (!open.is_empty()).then(|| open.swap_remove(nth % open.len()))
    }

    fn is_muted(&self, page: &ProblemPage) -> bool {
        self.steering.mutes.iter().any(|mute| {
            let is_named =
                matches!(&mute.pages, MutedPages::Workloads(s) if s.matches(&page.workload));
            is_named && self.now < mute.until.0
        })
    }

    fn apply(&mut self, event: &Event) {
        self.now += 1;
        let now = Timestamp(self.now);
        match *event {
            Event::Open(workload, severity, is_observers) => {
                let new = need(
                    workload,
                    &format!("i{}", now.0),
                    severity,
                    now.0,
                    is_observers,
                );
                // The observer has one topic for each workload.
                let shares_topic = |n: &Need| {
                    is_observers && n.is_observers && n.page.workload == new.page.workload
                };
                self.needs
                    .retain(|n| !shares_topic(n) || n.page.over_at.is_none());
                if !self.needs.iter().any(shares_topic) {
                    self.needs.push(new);
                }
            }
            Event::Worsen(nth) => {
                if let Some(Need { page, .. }) = self.open_need(nth) {
                    page.severity = (page.severity.number() - 1).max(1).try_into().unwrap();
                }
            }
            Event::Handle(nth) => {
                if let Some(need) = self.open_need(nth).filter(|n| !n.is_observers) {
                    need.page.context.is_handled ^= true;
                }
            }
            Event::End(nth) => {
                if let Some(need) = self.open_need(nth) {
                    need.page.over_at = Some(now);
                }
            }
            Event::Merge(from, into) => {
                let Some(victim) = self.open_need(from).cloned() else {
                    return;
                };
                let Some(cause) = self
                    .open_need(into)
                    .filter(|n| !n.is_observers && **n != victim)
                else {
                    return;
                };
                cause.page.severity = cause.page.severity.max(victim.page.severity);
                let workloads = &mut cause.page.context.workloads;
                workloads.push(victim.page.workload.clone());
                // The observer's page lasts until its workload is healthy.
                if let Some(need) = self.open_need(from).filter(|n| !n.is_observers) {
                    need.page.over_at = Some(now);
                    need.page.context.is_merged = true;
                }
            }
            Event::Mute(workload, ms) => {
                let new = mute(WORKLOADS[workload].0, now.0 + ms);
                self.steering.mutes.push(new);
            }
            Event::Fail(_) | Event::Restart => {}
        }
    }
}

struct Receiver {
    /// `page_url` has two senders.
    media: Vec<Medium>,
    route: fn(&Need, &ServiceId) -> bool,
    is_down: bool,
    told: Vec<Told>,
    /// The workload and the highest severity of each key that is open.
    alerts: BTreeMap<String, (ServiceId, Severity)>,
    /// The keys that `page_url` has had for pages which have ended or were muted.
    spent_keys: BTreeSet<String>,
    /// The key and the severity with which each incident has last paged since its last mute.
    heard: BTreeMap<IncidentId, (String, Severity)>,
}

impl Receiver {
    fn all() -> [Self; 4] {
        let new = |media: &[Medium], route| Self {
            media: media.to_vec(),
            route,
            is_down: false,
            told: Vec::new(),
            alerts: BTreeMap::new(),
            spent_keys: BTreeSet::new(),
            heard: BTreeMap::new(),
        };
        [
            new(&[Medium::Chat], |_, _| true),
            new(&[Medium::Chat], |_, place| place.namespace == "pay"),
            new(&[Medium::PagerDuty], |need, _| {
                need.page.severity >= Severity::Two
            }),
            new(&[Author::Observer, SRE].map(Medium::PageUrl), |_, _| true),
        ]
    }

    fn can_close(&self) -> bool {
        !matches!(self.media[0], Medium::PageUrl(_))
    }

    fn steps(&self, medium: Medium, needs: &[Need], world: &World) -> Vec<Step> {
        let to = Recipient {
            medium,
            is_routed: &self.route,
        };
        let mutes = Some((&world.steering, Timestamp(world.now)));
        due_steps(needs, mutes, to, &self.told)
    }

    /// Takes a message, and checks that it was called for.
    fn take(&mut self, step: Step, world: &World) {
        let (page, told, can_close) = (&step.page, step.told, self.can_close());
        let incident = if can_close {
            ""
        } else {
            told.incident.as_str()
        };
        let key = format!("{incident}|{}|{}", told.workload, step.key);
        match step.kind {
            StepKind::Send | StepKind::Raise => {
                assert!(!world.is_muted(page) && page.over_at.is_none(), "{page:?}");
                assert!(!self.spent_keys.contains(&key), "{key} would be dropped");
                let alert = (told.workload.clone(), page.severity);
                if let Some((_, before)) = self.alerts.insert(key.clone(), alert) {
                    assert_eq!(self.media, [Medium::Chat], "{key} is already open");
                    assert!(page.severity > before, "{key} is repeated");
                }
                let before = self
                    .heard
                    .insert(page.incident.clone(), (key, page.severity));
                assert!(
                    before.is_none_or(|(_, before)| page.severity > before),
                    "{page:?}"
                );
            }
            StepKind::Close | StepKind::Mute(_) => {
                assert!(self.alerts.remove(&key).is_some(), "{key} is not open");
                // A page loses its alert only with the fault that the alert was opened for.
                let own = world.needs.iter().find(|need| told.is_of(&need.page));
                if told.state != ToldState::Open {
                    assert!(
                        own.is_none_or(|n| n.page.over_at.is_some() || world.is_muted(&n.page))
                    );
                    self.heard.retain(|_, (heard, _)| *heard != key);
                }
            }
            StepKind::Record => {
                assert!(!can_close);
                let prefix = format!("{incident}|{}|", told.workload);
                let ended = self
                    .alerts
                    .extract_if(.., |key, _| key.starts_with(&prefix));
                self.spent_keys.extend(ended.map(|(key, _)| key));
            }
        }
        let is_other = |old: &Told| {
            old.workload != told.workload || (!can_close && old.incident != told.incident)
        };
        self.told.retain(is_other);
        if !can_close || told.state == ToldState::Open {
            self.told.push(told);
        }
    }

    fn settle(&mut self, world: &World) {
        for need in world.needs.iter().filter(|n| world.is_muted(&n.page)) {
            self.heard.remove(&need.page.incident);
        }
        for _ in 0..10 {
            let mut is_settled = true;
            for medium in self.media.clone() {
                let steps = self.steps(medium, &world.needs, world);
                let pages = |step: &&Step| matches!(step.kind, StepKind::Send | StepKind::Raise);
                let severities = steps.iter().filter(pages).map(|step| step.page.severity);
                assert!(severities.rev().is_sorted(), "the gravest goes first");
                is_settled &= steps.is_empty();
                steps.into_iter().for_each(|step| self.take(step, world));
            }
            if is_settled {
                return self.check_reached(world);
            }
        }
        panic!("the messages do not end");
    }

    fn check_reached(&self, world: &World) {
        for need in &world.needs {
            let page = &need.page;
            let is_due =
                page.over_at.is_none() && !page.context.is_handled && !world.is_muted(page);
            let is_told = self.alerts.values().any(|(workload, severity)| {
                let is_about =
                    *workload == page.workload || page.context.workloads.contains(workload);
                is_about && *severity >= page.severity
            });
            assert!(
                is_told || !is_due || !(self.route)(need, &page.workload),
                "{page:?}"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn each_receiver_hears_what_it_must_and_no_more(
        events in prop::collection::vec(event(), 1..40),
    ) {
        let (mut world, mut receivers) = (World::default(), Receiver::all());
        for event in &events {
            world.apply(event);
            for (index, receiver) in receivers.iter_mut().enumerate() {
                receiver.is_down ^= matches!(event, Event::Fail(which) if *which == index);
                if matches!(event, Event::Restart) {
                    let stored = serde_json::to_string(&receiver.told).unwrap();
                    receiver.told = serde_json::from_str(&stored).unwrap();
                    prop_assert_eq!(receiver.steps(receiver.media[0], &[], &world), []);
                }
                if !receiver.is_down {
                    receiver.settle(&world);
                }
            }
        }
        receivers.iter_mut().for_each(|receiver| receiver.settle(&world));
        while world.open_need(0).is_some() {
            world.apply(&Event::End(0));
        }
        for receiver in &mut receivers {
            receiver.settle(&world);
            prop_assert!(receiver.alerts.is_empty() || !receiver.can_close());
            prop_assert!(receiver.told.iter().all(|told| told.state == ToldState::Ended));
        }
    }
}

fn kinds(needs: &[Need], muted: &str, medium: Medium, team: &str, told: &[Told]) -> Vec<StepKind> {
    let steering = Steering {
        mutes: vec![mute(muted, 9)],
        ..Steering::default()
    };
    let to = Recipient {
        medium,
        is_routed: &|_, place| team.is_empty() || place.namespace == team,
    };
    let steps = due_steps(needs, Some((&steering, Timestamp(5))), to, told);
    Vec::from_iter(steps.into_iter().map(|step| step.kind))
}

#[test]
fn a_mute_reaches_neither_another_team_nor_a_failed_action() {
    let mut page = need(2, "inc-1", 1, 0, false);
    page.affected = [need(0, "", 1, 0, false).page.workload].into();
    for (muted, is_about_action, expected) in [
        ("pay", false, [0, 1]),
        ("shop", false, [1, 0]),
        ("*", true, [1, 1]),
    ] {
        page.page.is_about_action = is_about_action;
        let sent = |team| kinds(&[page.clone()], muted, Medium::Chat, team, &[]).len();
        assert_eq!(["pay", "shop"].map(sent), expected, "{muted}");
    }
}

#[test]
fn workloads_of_one_incident_get_one_page_for_each_receiver() {
    let mut needs = [need(2, "api-1", 1, 0, true), need(0, "api-1", 1, 1, true)];
    let both = BTreeSet::from_iter(needs.iter().map(|need| need.page.workload.clone()));
    needs.iter_mut().for_each(|n| n.affected = both.clone());
    for (team, count) in [("pay", 1), ("shop", 1), ("", 1)] {
        assert_eq!(kinds(&needs, "none", Medium::Chat, team, &[]).len(), count);
    }
}

#[test]
fn an_offer_speaks_for_its_incident_until_that_is_graver() {
    for (severity, muted, in_chat) in [(2, "none", 0), (1, "none", 1), (1, "*", 0)] {
        let mut offer = [need(0, "inc-1", severity, 0, false)];
        offer[0].page.context.is_offer = true;
        offer[0].page.context.action_severity = Some(Severity::Two);
        assert_eq!(kinds(&offer, muted, Medium::Chat, "", &[]).len(), in_chat);
        let at_url = kinds(&offer, muted, Medium::PageUrl(SRE), "", &[]);
        assert_eq!(at_url, [StepKind::Send]);
    }
}

#[test]
fn an_offer_speaks_only_to_the_team_that_can_approve_it() {
    let mut offer = [need(0, "inc-1", 2, 0, false)];
    let callee = need(2, "", 2, 0, false).page.workload;
    offer[0].page.context.action_severity = Some(Severity::Two);
    offer[0].affected = [callee.clone()].into();
    for (targets, expected) in [(vec![], [0, 1]), (vec![callee], [1, 0])] {
        offer[0].page.context.action_targets = targets;
        let sent = |team| kinds(&offer, "none", Medium::Chat, team, &[]).len();
        assert_eq!(["shop", "pay"].map(sent), expected);
    }
}

#[test]
fn the_mute_of_one_workload_hides_no_other_that_the_same_change_broke() {
    let mut change = [need(0, "inc-1", 2, 0, false)];
    change[0].page.context.same_change = vec![need(2, "", 2, 0, false).page.workload];
    for (muted, expected) in [("shop", [1, 0, 1]), ("pay", [1, 1, 0]), ("*", [0, 0, 0])] {
        let sent = |team| kinds(&change, muted, Medium::Chat, team, &[]).len();
        assert_eq!(["", "shop", "pay"].map(sent), expected, "{muted}");
    }
}

#[test]
fn the_observer_leaves_page_url_to_an_agent_that_has_just_paged() {
    let mut repeated = [need(0, "inc-1", 2, 0, true)];
    for (is_agents_turn, count) in [(true, 0), (false, 1)] {
        repeated[0].page.context.is_agents_turn = is_agents_turn;
        let at_url = Medium::PageUrl(Author::Observer);
        assert_eq!(kinds(&repeated, "none", at_url, "", &[]).len(), count);
        assert_eq!(kinds(&repeated, "none", Medium::Chat, "", &[]).len(), 1);
    }
}

#[test]
fn a_new_outage_pages_although_a_lasting_incident_holds_the_alert_open() {
    let told = told_of(&need(0, "api-1", 1, 0, true));
    let needs = [need(0, "inc-1", 3, 0, false), need(0, "api-2", 1, 4, true)];
    let at_url = Medium::PageUrl(Author::Observer);
    assert_eq!(kinds(&needs, "none", at_url, "", &told), [StepKind::Send]);
    let pager = Medium::PagerDuty;
    assert_eq!(kinds(&needs, "none", pager, "", &told), [StepKind::Close]);
    assert_eq!(kinds(&needs, "none", pager, "", &[]), [StepKind::Send]);
}

#[test]
fn workloads_that_one_change_has_hit_get_one_page_for_each_receiver() {
    let mut needs = [need(0, "inc-1", 2, 0, false), need(2, "inc-2", 2, 0, false)];
    for (causes, team, count) in [
        (["a", "a"], "", 1),
        (["a", "a"], "pay", 1),
        (["a", "b"], "", 2),
    ] {
        for (need, cause) in needs.iter_mut().zip(causes) {
            need.page.context.causes = [cause.to_owned()].into();
        }
        assert_eq!(kinds(&needs, "none", Medium::Chat, team, &[]).len(), count);
    }
}

fn told_of(need: &Need) -> Vec<Told> {
    let to = Recipient {
        medium: Medium::Chat,
        is_routed: &|_, _| true,
    };
    let steps = due_steps(std::slice::from_ref(need), None, to, &[]);
    Vec::from_iter(steps.into_iter().map(|step| step.told))
}

#[test]
fn a_workload_that_is_cut_off_pages_once_beside_its_earlier_fault() {
    let earlier = need(0, "inc-1", 2, 0, false);
    let mut route = need(0, "api-1", 2, 60_000, true);
    route.page.context.cut_off_at = Some(route.page.since);
    let (mut told, needs) = (told_of(&earlier), [earlier, route]);
    let steps = |told: &[Told]| kinds(&needs, "none", Medium::Chat, "", told);
    assert_eq!(steps(&told), [StepKind::Raise]);
    told[0].cut_off_at = Some(Timestamp(60_000));
    assert_eq!(steps(&told), []);
}

#[test]
fn a_later_outage_that_reaches_a_failing_workload_gets_a_page_of_its_own() {
    for (since, expected) in [(10_000, vec![]), (60_000, vec![StepKind::Send])] {
        let mut needs = [
            need(0, "inc-1", 2, 0, false),
            need(1, "api-1", 2, since, true),
        ];
        needs[1].page.context.cut_off_at = Some(Timestamp(since));
        for need in &mut needs {
            need.page.context.causes = ["cart".to_owned()].into();
        }
        let told = told_of(&needs[0]);
        assert_eq!(kinds(&needs, "none", Medium::Chat, "", &told), expected);
    }
}

#[test]
fn a_higher_severity_ends_the_mute_of_an_incident_but_not_of_a_service() {
    let muted = need(0, "api-1", 3, 0, true);
    let of_incident = MutedPages::Incident(IncidentRef {
        id: "api-1".into(),
        service: muted.page.workload.clone(),
        agent: AgentKind::Sre,
    });
    let mut worse = need(0, "api-1", 1, 0, true);
    worse.page.context.worsened_at = Some(Timestamp(3));
    let taken_over = |severity| vec![muted.clone(), need(0, "inc-1", severity, 0, false)];
    for (pages, needs, count) in [
        (of_incident.clone(), vec![worse.clone()], 1),
        (of_incident.clone(), taken_over(3), 0),
        (of_incident, taken_over(1), 1),
        (mute("shop", 9).pages, vec![worse], 0),
    ] {
        let steering = Steering {
            mutes: vec![Mute {
                pages,
                ..mute("shop", 9)
            }],
            ..Steering::default()
        };
        let to = Recipient {
            medium: Medium::Chat,
            is_routed: &|_, _| true,
        };
        let steps = due_steps(&needs, Some((&steering, Timestamp(5))), to, &[]);
        assert_eq!(steps.len(), count, "{needs:?}");
    }
}

#[test]
fn an_intrusion_and_an_outage_of_one_workload_page_and_close_apart() {
    let (outage, mut intrusion) = (need(0, "inc-1", 2, 0, false), need(0, "inc-2", 2, 0, false));
    intrusion.page.context.is_security = true;
    for (first, second) in [(&outage, &intrusion), (&intrusion, &outage)] {
        let (mut told, mut needs) = (told_of(first), [first.clone(), second.clone()]);
        let steps = kinds(&needs, "none", Medium::PagerDuty, "", &told);
        assert_eq!(steps, [StepKind::Send]);
        told.extend(told_of(second));
        needs[0].page.over_at = Some(Timestamp(1));
        let steps = kinds(&needs, "none", Medium::PagerDuty, "", &told);
        assert_eq!(steps, [StepKind::Close]);
    }
}
