//! Creates the language models that the configuration adds to the built-in reasoner.

use anyhow::Context as _;
use picket_core::blind_spot::{BlindSpot, MODEL_FAILS};
use picket_core::config::{Config, ModelServer, Models, ReasonerProvider, provider_of};
use picket_core::ports::Bus;
use picket_models::{
    ASSUMED_PRICE, ApiKey, Budget, HttpModel, ModelSettings, effort_of, price_of,
    reserved_micro_usd,
};
use std::time::Duration;

/// About the size of the smallest request of an investigation.
const SMALL_REQUEST_BYTES: usize = 6000;

/// Returns the configured model, and then the one for a second opinion. A model is left out with a
/// warning if its provider needs a key that is not set. `variable` reads environment variables.
///
/// # Errors
/// Returns an error if the file of a key or CA cannot be read, or if an address cannot be used.
pub fn build_models(
    config: &Config,
    bus: &(impl Bus + Clone + 'static),
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Vec<HttpModel>> {
    let settings = &config.diagnostics.models;
    let budget = Budget::new(bus.clone(), settings, rand::random::<f64>);
    let mut models = Vec::new();
    for model in configured_models(config) {
        let Some(client) = model.client(budget.clone(), &variable)? else {
            let (key, variable) = (model.key, model.key_variable());
            tracing::warn!(
                model = model.name,
                "{key}: {variable} is not set, so this model is disabled; the built-in reasoner \
                 continues without it"
            );
            continue;
        };
        if let Some(problem) = model.spending_problem() {
            tracing::warn!(model = model.name, "{problem}");
        }
        models.push(client);
    }
    Ok(models)
}

/// Returns the blind spot of a process for which [`build_models`] has returned no model, if the
/// configuration names one.
#[must_use]
pub fn missing_key(config: &Config) -> Option<BlindSpot> {
    let models = configured_models(config);
    let (name, variable) = models
        .first()
        .map(|model| (model.name, model.key_variable()))?;
    Some(BlindSpot::new(
        MODEL_FAILS,
        format!("Incidents get no conclusion from {name}, because {variable} is not set."),
        "Give the agents that key and restart them. Pages and the rules' repairs go on.",
    ))
}

/// A model that the configuration names.
pub struct ConfiguredModel<'a> {
    /// The configuration key that names it.
    pub key: &'static str,
    pub name: &'a str,
    pub settings: &'a Models,
    provider: ReasonerProvider,
}

impl ConfiguredModel<'_> {
    fn server(&self) -> &ModelServer {
        match self.provider {
            ReasonerProvider::Anthropic => &self.settings.anthropic,
            _ => &self.settings.openai,
        }
    }

    pub fn address(&self) -> &str {
        self.server().address(self.provider)
    }

    pub fn key_variable(&self) -> &str {
        self.server().key_variable(self.provider)
    }

    /// Returns true if the model runs at its provider's own API.
    #[must_use]
    pub fn is_hosted(&self) -> bool {
        self.server().needs_key(self.provider)
    }

    /// Returns `None` if the provider needs a key that is not set.
    pub fn client(
        &self,
        budget: Budget,
        variable: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<Option<HttpModel>> {
        let (server, provider) = (self.server(), self.provider);
        let key = ApiKey::read(server, provider, &variable)?;
        if key.is_none() && server.needs_key(provider) {
            return Ok(None);
        }
        let ca_pem = match server.ca_file.as_str() {
            "" => None,
            path => Some(picket_files::read_pem(path).with_context(|| {
                format!("{path}: cannot be read; it is named in diagnostics.models")
            })?),
        };
        let deadline_ms = u64::try_from(self.settings.deadline.ms()).unwrap_or_default();
        Ok(Some(HttpModel::new(ModelSettings {
            provider,
            address: server.address(provider).to_owned(),
            model: self.name.to_owned(),
            key,
            ca_pem,
            own: server.needs_key(provider),
            token_limit_parameter: server.token_limit_parameter.clone(),
            workspace_id: server.workspace_id.clone(),
            effort: effort_of(self.name, self.settings),
            price: price_of(self.name, self.settings).unwrap_or(ASSUMED_PRICE),
            budget,
            redact: |text| picket_core::redact::RedactedProse::new(text).into(),
            deadline: Duration::from_millis(deadline_ms),
            draw: rand::random::<f64>,
        })?))
    }

    /// Returns what to correct if the caps permit no call, or if the price is only assumed.
    pub fn spending_problem(&self) -> Option<String> {
        let settings = self.settings;
        let price = price_of(self.name, settings);
        let tokens = settings.max_output_tokens;
        let assumed = price.unwrap_or(ASSUMED_PRICE);
        let usd = reserved_micro_usd(self.name, assumed, SMALL_REQUEST_BYTES, tokens) as f64 / 1e6;
        let unknown = price.is_none().then(|| {
            format!(
                "the price is unknown, so {} and {} US dollars per million input and output tokens \
                 are assumed: set diagnostics.models.prices",
                ASSUMED_PRICE.input_usd_per_million, ASSUMED_PRICE.output_usd_per_million
            )
        });
        let blocked = (usd > settings.hour_cap_usd.min(settings.incident_cap_usd)).then(|| {
            format!(
                "the model is never called, because a call reserves at least {usd:.2} US dollars: \
                 raise the caps or lower max_output_tokens in diagnostics.models"
            )
        });
        let problems: Vec<_> = blocked.into_iter().chain(unknown).collect();
        (!problems.is_empty()).then(|| problems.join("; "))
    }
}

pub fn configured_models(config: &Config) -> Vec<ConfiguredModel<'_>> {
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
    let model = |(key, provider, name)| ConfiguredModel {
        key,
        name,
        settings: &diagnostics.models,
        provider,
    };
    found.into_iter().map(model).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ports::ModelClient as _;

    fn reference_config() -> Config {
        serde_saphyr::from_str(include_str!(
            "../../../tests/fixtures/sre-agent-config.yaml"
        ))
        .unwrap()
    }

    /// Creates the clients, which sends nothing.
    fn model_names(config: &Config, variable: impl Fn(&str) -> Option<String>) -> Vec<String> {
        picket_tls::install();
        let bus = picket_adapters::in_memory::InMemoryBus::default();
        let models = build_models(config, &bus, variable).unwrap();
        models
            .iter()
            .map(|model| model.model().to_owned())
            .collect()
    }

    #[test]
    fn model_without_its_key_is_a_blind_spot() {
        let spot = missing_key(&reference_config()).unwrap();
        assert!(spot.what.contains("ANTHROPIC_API_KEY"), "{spot:?}");
        assert_eq!(missing_key(&Config::default()), None);
    }

    #[test]
    fn uses_only_models_with_keys() {
        let mut config = reference_config();
        assert!(model_names(&config, |_| None).is_empty());
        let one = |name: &str| (name == "OPENAI_API_KEY").then(|| "k".to_owned());
        assert_eq!(model_names(&config, one), ["gpt-4o"]);
        let both = |_: &str| Some("k".to_owned());
        assert_eq!(model_names(&config, both), ["claude-3-5-sonnet", "gpt-4o"]);
        assert!(
            model_names(&Config::default(), both).is_empty(),
            "the default configuration should use no language model"
        );
        config.diagnostics.models.openai.base_url = "http://127.0.0.1:8080/v1".to_owned();
        assert_eq!(
            model_names(&config, |_| None),
            ["gpt-4o"],
            "a local server needs no key"
        );
    }

    #[test]
    fn warns_about_an_unknown_price_and_a_cap_that_permits_no_call() {
        let mut config = reference_config();
        let problem = |config: &Config| configured_models(config)[0].spending_problem();
        assert_eq!(problem(&config), None);
        config.diagnostics.model = "claude-next".to_owned();
        assert!(
            problem(&config)
                .unwrap()
                .starts_with("the price is unknown")
        );
        config.diagnostics.models.max_output_tokens = 32_000;
        assert!(
            problem(&config)
                .unwrap()
                .starts_with("the model is never called")
        );
    }
}
