//! Lets a person ask for a restart, a rollback or a number of replicas, after Picket's review.

use crate::app::app;
use crate::controls::{button, disabled_button, select};
use crate::dialog::{Field, Question, announce};
use crate::http::{Request, parse, request_id};
use crate::widgets::{block, nothing, panel, paragraph, place, prose};
use leptos::prelude::*;
use leptos::task::spawn_local;
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::{
    ActionRequest, ActionReview, RequestOptions, RequestSwitch, SwitchRequest,
};

const KINDS: [(&str, &str); 3] = [
    ("restart", "Restart"),
    ("rollback", "Roll back"),
    ("scale", "Scale"),
];

/// `chosen` holds the workload that the user has selected, so that it outlasts an update.
pub fn buttons(options: &RequestOptions, incident: &str, chosen: RwSignal<String>) -> AnyView {
    let (targets, name) = (&options.targets, chosen.get());
    let Some(target) = targets
        .iter()
        .find(|one| one.service == name)
        .or(targets.first())
    else {
        return nothing();
    };
    let workload = if targets.len() > 1 {
        let names = targets
            .iter()
            .map(|one| (one.service.clone(), place(&one.service)));
        select("Workload", names.collect(), &target.service, move |name| {
            chosen.set(name)
        })
    } else {
        nothing()
    };
    let all = KINDS.map(|(kind, verb)| {
        let (label, replicas) = (format!("{verb}…"), target.replicas);
        if !options.switch.is_on || !target.obstacle.is_empty() {
            return disabled_button(&label);
        }
        let wish = ActionRequest {
            service: target.service.clone(),
            incident: incident.to_owned(),
            kind: kind.to_owned(),
            ..ActionRequest::default()
        };
        button("", &label, move || match kind {
            "scale" => ask_for_replicas(wish.clone(), replicas),
            _ => review(&wish),
        })
    });
    let hint = match target.obstacle.as_str() {
        _ if !options.switch.is_on => switch(&REQUESTS, &options.switch),
        "" => paragraph(
            "small quiet",
            "You see the change and Picket's objections first.",
        ),
        obstacle => paragraph("quiet", obstacle),
    };
    panel(
        "Request an action",
        vec![workload, block("answers", all.into()), hint],
    )
}

fn name_of(service: &str) -> &str {
    service.rsplit('/').next().unwrap_or_default()
}

fn ask_for_replicas(wish: ActionRequest, present: Option<u32>) {
    let title = format!("Scale {}", name_of(&wish.service));
    let mut question = Question::new(&title, "Review", "", move |answers| {
        let body = ActionRequest {
            replicas: answers[0].trim().parse().ok(),
            ..wish.clone()
        };
        Request::post(routes::REVIEW_ACTION.path, &body)
    });
    question
        .facts
        .extend(present.map(|count| ("At present", count.to_string())));
    question.next = Some(confirmation);
    let suggested = present.unwrap_or_default().saturating_add(1);
    question
        .field(Field::Filled("Replicas", suggested.to_string()))
        .ask();
}

fn review(wish: &ActionRequest) {
    let request = Request::post(routes::REVIEW_ACTION.path, wish);
    let address = app().address.get_untracked();
    app().notice.set("Picket is reviewing this…".to_owned());
    spawn_local(async move {
        let answer = request.send().await;
        app().notice.set(String::new());
        // It must not take the place of a dialog that the user is about to confirm.
        let has_moved_on = app().question.with_untracked(Option::is_some)
            || app().address.get_untracked() != address;
        match answer.and_then(|text| confirmation(&text)) {
            Ok(_) if has_moved_on => {}
            Ok(question) => question.ask(),
            Err(why) => announce(why),
        }
    });
}

fn confirmation(answer: &str) -> Result<Question, String> {
    let found: ActionReview = parse(answer)?;
    let body = ActionRequest {
        request_id: request_id(),
        ..found.request
    };
    let (_, verb) = KINDS
        .into_iter()
        .find(|(kind, _)| *kind == body.kind)
        .unwrap_or_default();
    let (title, workload) = (
        format!("{verb} {}?", name_of(&body.service)),
        place(&body.service),
    );
    let mut question = Question::new(&title, "", "", move |answers| {
        let why = answers.concat();
        Request::post(
            routes::REQUEST_ACTION.path,
            &ActionRequest {
                why,
                ..body.clone()
            },
        )
    });
    question.diff = found.diff;
    question.facts = vec![("Workload", workload)];
    if !found.refusals.is_empty() {
        question.lists = vec![("note bad", "Picket refuses this:", found.refusals)];
        return Ok(question);
    }
    question.verb = verb;
    question.explanation = "Your request counts as your approval. Picket checks the result.";
    if found.objections.is_empty() {
        question.facts.push(("Objections", "None".to_owned()));
    }
    question.lists = vec![
        (
            "note asks",
            "Your request overrides these objections:",
            found.objections,
        ),
        ("tight", "What to expect", found.consequences),
    ];
    Ok(question.field(Field::Text("Reason")))
}

/// The words and the route of a switch in the policy.
pub struct Switch {
    pub route: &'static routes::Route,
    pub title: &'static str,
    pub subject: &'static str,
    /// What follows from allowing it, and from forbidding it.
    pub effects: [&'static str; 2],
}

pub const REQUESTS: Switch = Switch {
    route: &routes::ALLOW_REQUESTS,
    title: "actions on request",
    subject: "requests",
    effects: [
        "In every cluster, operators can then restart, roll back and scale the workloads of their \
         role through Picket. The SRE agent's phase and limits apply.",
        "Picket also cancels the requested actions that have not begun.",
    ],
};

/// Says whether the policy allows it, with the button that changes it.
pub fn switch(of: &'static Switch, state: &RequestSwitch) -> AnyView {
    let (allow, version) = (!state.is_on, state.version);
    let verb = if allow { "Allow" } else { "Forbid" };
    let explanation = of.effects[usize::from(!allow)];
    let ask = move || {
        let (title, id) = (format!("{verb} {}?", of.title), request_id());
        let question = Question::new(&title, verb, explanation, move |answers| {
            let body = SwitchRequest {
                request_id: id.clone(),
                allow,
                version,
                why: answers.concat(),
            };
            Request::post(of.route.path, &body)
        });
        question.field(Field::Text("Reason")).ask();
    };
    let mut parts = vec![prose("quiet", &state.sentence)];
    if state.can_change {
        parts.push(button("end", &format!("{verb} {}…", of.subject), ask));
    }
    block("line", parts)
}
