//! Tests what calls cost, and that the caps hold for clients that share only the bus.

use super::*;
use crate::Budget;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{ModelPrice, Models};
use picket_core::ports::Bus as _;
use picket_core::severity::Severity;

/// At a dollar per million output tokens, the sample request reserves this many micro-dollars.
const RESERVED: u64 = 500;
/// The same for the output of a scripted response.
const BILLED: u64 = 50;
const TOPIC: &str = "model-spend.all";

fn settings_on(bus: &InMemoryBus, server: &HttpMock) -> ModelSettings {
    let caps = Models {
        hour_cap_usd: 0.0016,
        incident_cap_usd: 0.0011,
        ..Models::default()
    };
    ModelSettings {
        price: ModelPrice {
            input_usd_per_million: 0.0,
            output_usd_per_million: 1.0,
        },
        budget: Budget::new(bus.clone(), &caps, || 0.0),
        ..settings_for(server, "m")
    }
}

fn request_of(account: impl std::fmt::Display, severity: Option<Severity>) -> ModelRequest {
    ModelRequest {
        account: account.to_string(),
        severity,
        ..sample_request()
    }
}

async fn stalled_server() -> HttpMock {
    always(gpt_answer().set_delay(Duration::from_secs(3600))).await
}

async fn recorded_cost(bus: &InMemoryBus) -> u64 {
    let stored = bus.latest(TOPIC, 0).await.unwrap().remove(0);
    let record: Value = serde_json::from_slice(&stored.value).unwrap();
    let minutes = record["minutes"].as_object().unwrap();
    minutes.values().filter_map(Value::as_u64).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_what_the_provider_may_have_billed() {
    let finished = |reason| (200, openai_response("{}", reason));
    let error = |status| (status, json!({}));
    let with_usage = |usage: Value| {
        let mut response = openai_response("{}", "stop");
        response["usage"] = usage;
        (200, response)
    };
    let counted = |input: u64, output: u64| {
        with_usage(json!({ "prompt_tokens": input, "completion_tokens": output }))
    };
    let overcached = json!({
        "prompt_tokens": 100, "completion_tokens": 5,
        "prompt_tokens_details": { "cache_write_tokens": u32::MAX },
    });
    let reasoning = json!({ "prompt_tokens": 10, "completion_tokens": 5, "total_tokens": 310 });
    for (responses, cost) in [
        (vec![finished("stop")], BILLED),
        (vec![finished("length")], BILLED),
        (vec![finished("content_filter")], BILLED),
        (vec![with_usage(reasoning)], 300),
        (vec![with_usage(json!({}))], RESERVED),
        (vec![counted(u32::MAX.into(), 5)], RESERVED),
        (vec![counted(100, u64::MAX)], RESERVED),
        (vec![with_usage(overcached)], RESERVED),
        (vec![counted(0, 0)], RESERVED),
        (vec![counted(1, 1)], RESERVED),
        (vec![counted(100, 0)], RESERVED),
        (vec![error(400)], 0),
        (vec![error(429), error(529), finished("stop")], BILLED),
        (vec![error(529); 4], 0),
        (vec![error(504), finished("stop")], RESERVED + BILLED),
        // The cap of the incident stops the third attempt.
        (vec![error(504); 2], 2 * RESERVED),
    ] {
        let script = responses.clone();
        let server = model_server(move |_, before| {
            let (status, body) = &script[before];
            response(*status, body).insert_header("retry-after-ms", "0")
        })
        .await;
        let bus = InMemoryBus::default();
        let model = HttpModel::new(settings_on(&bus, &server)).unwrap();
        let request = request_of("incident", Some(Severity::One));
        let reply = model.ask(&Digest::of(b"call"), request).await;
        assert!(reply.usage.is_none_or(|usage| usage.tokens() < 2_000));
        let requests = server.count("/").await;
        assert_eq!(
            (reply.cost_micro_usd, recorded_cost(&bus).await, requests),
            (cost, cost, responses.len()),
            "{responses:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_reads_and_writes_of_the_providers_cache_at_their_prices() {
    let details = json!({ "cached_tokens": 800, "cache_write_tokens": 100 });
    let of_claude = json!({
        "input_tokens": 100, "cache_read_input_tokens": 800, "cache_creation_input_tokens": 100,
        "output_tokens": 0,
    });
    let of_chat =
        json!({ "prompt_tokens": 1000, "prompt_tokens_details": details, "completion_tokens": 0 });
    let of_responses =
        json!({ "input_tokens": 1000, "input_tokens_details": details, "output_tokens": 0 });
    for (model, usage, read) in [
        (CLAUDE_MODEL, of_claude, 40),
        ("gpt-5.6", of_chat.clone(), 80),
        ("gpt-6.2-sol", of_responses, 40),
        ("unknown", of_chat, 800),
    ] {
        let server = always(response(200, json!({ "usage": usage }))).await;
        let reply = call_with(settings_for(&server, model)).await;
        assert_eq!(reply.cost_micro_usd, 3 * (100 + read + 125), "{model}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_calls_of_several_clients_cannot_exceed_a_cap_together() {
    for (accounts, allowed, refusal) in [
        (1, 2, UnusableReason::IncidentSpent),
        (8, 3, UnusableReason::HourSpent),
    ] {
        let server = stalled_server().await;
        let bus = InMemoryBus::default();
        let mut calls = tokio::task::JoinSet::new();
        for client in 0..8 {
            let model = HttpModel::new(settings_on(&bus, &server)).unwrap();
            let request = request_of(client % accounts, Some(Severity::One));
            calls.spawn(async move { model.ask(&Digest::of(b"call"), request).await });
        }
        for _ in allowed..8 {
            let reply = calls.join_next().await.unwrap().unwrap();
            assert_eq!(
                (reply.text, reply.cost_micro_usd),
                (Err(refusal.clone()), 0)
            );
        }
        server.wait_for("/", allowed).await;
        assert_eq!(recorded_cost(&bus).await, allowed as u64 * RESERVED);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storm_leaves_money_for_more_severe_incidents() {
    let server = always(gpt_answer()).await;
    let bus = InMemoryBus::default();
    let model = HttpModel::new(settings_on(&bus, &server)).unwrap();
    let mut accounts = 0..;
    // Each storm lasts until it is refused. The hourly cap is 1,600.
    for (severity, spent) in [
        (Some(Severity::Three), 500),
        (None, 500),
        (Some(Severity::Two), 800),
        (Some(Severity::One), 1_150),
    ] {
        for account in &mut accounts {
            let request = request_of(account, severity);
            if let Err(why) = model.ask(&Digest::of(b"call"), request).await.text {
                assert_eq!(why, UnusableReason::HourSpent);
                break;
            }
        }
        assert_eq!(recorded_cost(&bus).await, spent, "{severity:?}");
    }
    assert!(!model.has_budget(Severity::Three).await && model.has_budget(Severity::One).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_times_out_keeps_its_reservation() {
    let server = stalled_server().await;
    let bus = InMemoryBus::default();
    let settings = ModelSettings {
        deadline: Duration::from_secs(1),
        ..settings_on(&bus, &server)
    };
    let reply = call_with(settings).await;
    assert_eq!(
        (reply.text, reply.cost_micro_usd, recorded_cost(&bus).await),
        (Err(UnusableReason::TimedOut), RESERVED, RESERVED)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_free_models_are_called_without_the_record() {
    let server = always(gpt_answer()).await;
    let bus = InMemoryBus::default();
    bus.put(TOPIC, b"damaged".to_vec()).await.unwrap();
    let settings = settings_on(&bus, &server);
    let why = call_with(settings.clone()).await.text.unwrap_err();
    assert!(why.to_string().contains(TOPIC), "{why}");
    assert_eq!(server.count("/").await, 0);
    let free = ModelSettings {
        price: ModelPrice::default(),
        ..settings
    };
    assert_eq!(call_with(free).await.text, Ok("{}".into()));
}
