//! Creates the language models that the configuration adds to the built-in reasoner.

use anyhow::Context as _;
use picket_core::config::{Compression, Config, ReasonerProvider, provider_of};
use picket_core::ports::PortError;
use picket_diagnosis::compress::{self, Compressor};
use picket_diagnosis::model::{ModelPanel, ModelPrice, SpendingLimits, price_of};
use picket_embedding::{TokenCounter, model};
use picket_models::{ApiKey, HttpModel, ModelSettings};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Approximate bytes per language model token in English text.
const BYTES_PER_TOKEN: usize = 4;

/// Returns the models of an agent: the configured one, and the one for a second opinion. A model is
/// left out with a warning if its provider needs a key that is not set. `variable` reads
/// environment variables. `interval_ms` is the agent's interval in real time. It is subtracted from
/// the deadline, because the agent only uses an answer at its next step.
///
/// # Errors
/// Returns an error if the file of a key or CA cannot be read, or if an address cannot be used.
pub fn build_model_panel(
    config: &Config,
    interval_ms: u64,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<ModelPanel<HttpModel>> {
    let settings = &config.diagnostics.models;
    let configured = || {
        settings.prices.iter().map(|(name, p)| {
            (
                name.as_str(),
                ModelPrice {
                    input: p.input_usd_per_million,
                    output: p.output_usd_per_million,
                },
            )
        })
    };
    let deadline_ms = u64::try_from(settings.deadline.ms()).unwrap_or_default();
    let deadline =
        Duration::from_millis(deadline_ms.saturating_sub(interval_ms).max(deadline_ms / 2));
    let mut models = Vec::new();
    for (key, provider, model) in configured_models(config) {
        let server = if provider == ReasonerProvider::Anthropic {
            &settings.anthropic
        } else {
            &settings.openai
        };
        let api_key = ApiKey::read(server, provider, &variable)?;
        if api_key.is_none() && server.needs_key(provider) {
            let variable = server.key_variable(provider);
            tracing::warn!(
                model,
                "{key}: {variable} is not set, so this model is disabled; the built-in reasoner \
                 continues without it"
            );
            continue;
        }
        let ca_pem = match server.ca_file.as_str() {
            "" => None,
            path => Some(picket_files::read_pem(path).with_context(|| {
                format!("{path}: cannot be read; it is named in diagnostics.models")
            })?),
        };
        let client = HttpModel::new(ModelSettings {
            provider,
            address: server.address(provider).to_owned(),
            model: model.to_owned(),
            key: api_key,
            ca_pem,
            own: server.needs_key(provider),
            deadline,
            draw: rand::random::<f64>,
        })?;
        models.push((client, price_of(model, configured())));
    }
    let micro = |usd: f64| (usd * 1e6) as u64;
    let caps = SpendingLimits {
        hour_micro_usd: micro(settings.hour_cap_usd),
        incident_micro_usd: micro(settings.incident_cap_usd),
    };
    // The agent does not wait for a model. It checks for answers in its next step.
    Ok(ModelPanel {
        models,
        output_tokens_max: settings.max_output_tokens,
        caps,
        wait_ms: 0,
        compressor: None,
    })
}

/// Returns the configured prompt compressor, which shortens the passages that models read. It
/// counts tokens with the tokenizer of the embedding model, and estimates them if that is not
/// installed.
///
/// # Errors
/// Returns an error if that tokenizer is damaged.
pub fn build_compressor(config: &Config) -> anyhow::Result<Option<Compressor>> {
    let rag = &config.diagnostics.rag;
    if rag.context_compression == Compression::None {
        return Ok(None);
    }
    // All agents of a process share the tokenizer, because loading it verifies the whole model.
    static SHARED_TOKEN_COUNTER: OnceLock<Option<TokenCounter>> = OnceLock::new();
    if SHARED_TOKEN_COUNTER.get().is_none() {
        if let Some(note) = compress::llmlingua_startup_note(rag.context_compression) {
            tracing::warn!("{note}");
        }
        _ = SHARED_TOKEN_COUNTER.set(match model::locate() {
            Err(PortError::NotFound { .. }) => None,
            folder => Some(TokenCounter::load(&folder?)?),
        });
    }
    let counter = SHARED_TOKEN_COUNTER.get().and_then(Option::as_ref);
    Ok(Some(Compressor {
        target_tokens: rag.target_tokens as usize,
        count: Arc::new(move |text| match counter {
            Some(counter) => counter.count(text),
            None => text.len().div_ceil(BYTES_PER_TOKEN),
        }),
    }))
}

/// Returns the configured models as (configuration key, provider, model).
fn configured_models(config: &Config) -> Vec<(&'static str, ReasonerProvider, &str)> {
    let diagnostics = &config.diagnostics;
    let mut found = Vec::new();
    if diagnostics.llm_provider != ReasonerProvider::Evidence {
        found.push((
            "diagnostics.model",
            diagnostics.llm_provider,
            diagnostics.model.as_str(),
        ));
    }
    let second = diagnostics.validation.second_opinion_model.as_str();
    if !second.is_empty() {
        let provider = diagnostics
            .validation
            .second_opinion_provider
            .unwrap_or_else(|| provider_of(second));
        found.push((
            "diagnostics.validation.second_opinion_model",
            provider,
            second,
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ports::ModelClient as _;

    fn reference_config() -> Config {
        serde_saphyr::from_str(include_str!("../tests/fixtures/sre-agent-config.yaml")).unwrap()
    }

    fn model_names(panel: &ModelPanel<HttpModel>) -> Vec<&str> {
        panel
            .models
            .iter()
            .map(|(model, _)| model.model())
            .collect()
    }

    #[test]
    fn uses_only_models_with_keys() {
        drop(rustls::crypto::ring::default_provider().install_default());
        let config = reference_config();
        assert!(model_names(&build_model_panel(&config, 5000, |_| None).unwrap()).is_empty());
        let one = build_model_panel(&config, 5000, |name| {
            (name == "OPENAI_API_KEY").then(|| "k".to_owned())
        })
        .unwrap();
        assert_eq!(model_names(&one), ["gpt-4o"]);
        let both = build_model_panel(&config, 5000, |_| Some("k".to_owned())).unwrap();
        assert_eq!(model_names(&both), ["claude-3-5-sonnet", "gpt-4o"]);
        assert_eq!(
            (both.wait_ms, both.models[1].1),
            (
                0,
                ModelPrice {
                    input: 2.5,
                    output: 10.0
                }
            )
        );
        assert!(
            model_names(
                &build_model_panel(&Config::default(), 5000, |_| Some("k".to_owned())).unwrap()
            )
            .is_empty(),
            "the default configuration should use no language model"
        );
    }

    #[test]
    fn a_local_server_needs_no_key() {
        drop(rustls::crypto::ring::default_provider().install_default());
        let mut config = reference_config();
        config.diagnostics.models.openai.base_url = "http://127.0.0.1:8080/v1".to_owned();
        assert_eq!(
            model_names(&build_model_panel(&config, 5000, |_| None).unwrap()),
            ["gpt-4o"]
        );
    }
}
