//! The options with which `picket up` and the demo get a model without a configuration file.

use super::models::configured_models;
use anyhow::{Context as _, bail};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{Config, ModelPrice, ModelServer, ReasonerProvider, provider_of};
use picket_models::{Budget, price_of};
use serde::{Deserialize, Serialize};

/// A model that the command line names.
#[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize)]
pub struct ModelChoice {
    /// Let this language model investigate each problem. A name that starts with `claude` needs
    /// ANTHROPIC_API_KEY, and any other OPENAI_API_KEY.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub model: Option<String>,
    /// Address of your own OpenAI-compatible server for --model, such as
    /// `http://127.0.0.1:11434/v1`. It gets no key.
    #[arg(long, value_name = "URL", requires = "model", value_parser = parse_url)]
    pub model_url: Option<String>,
}

/// An empty address would stand for the provider's public API.
fn parse_url(text: &str) -> Result<String, &'static str> {
    let is_http = |url: reqwest::Url| matches!(url.scheme(), "http" | "https");
    let is_usable = reqwest::Url::parse(text).is_ok_and(is_http);
    let url = is_usable.then(|| text.to_owned());
    url.ok_or("must begin with http:// or https://")
}

impl ModelChoice {
    /// Sets the keys that the options stand for. All others keep their values.
    pub fn apply(&self, config: &mut Config) {
        let Some(name) = &self.model else { return };
        let diagnostics = &mut config.diagnostics;
        diagnostics.model.clone_from(name);
        diagnostics.llm_provider = provider_of(name);
        diagnostics.investigation.enabled = true;
        diagnostics.investigation.covers_existing = true;
        let Some(url) = &self.model_url else { return };
        diagnostics.llm_provider = ReasonerProvider::Openai;
        let models = &mut diagnostics.models;
        // A key in the file is meant for another server.
        models.openai = ModelServer {
            base_url: url.clone(),
            ..ModelServer::default()
        };
        let is_local = reqwest::Url::parse(url).is_ok_and(|url| picket_http::is_loopback(&url));
        if is_local && price_of(name, models).is_none() {
            models.prices.insert(name.clone(), ModelPrice::default());
        }
    }

    /// Returns what Picket will send where; nothing if the options name no model. `variable` reads
    /// environment variables.
    ///
    /// # Errors
    /// Returns an error with its cure if a model cannot be called.
    pub fn announce(
        &self,
        mut config: Config,
        variable: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<Option<String>> {
        if self.model.is_none() {
            return Ok(None);
        }
        self.apply(&mut config);
        let settings = &config.diagnostics.models;
        let mut lines = Vec::new();
        for model in configured_models(&config) {
            let (name, address) = (model.name, model.address());
            let budget = Budget::new(InMemoryBus::default(), settings, || 0.0);
            let client = model.client(budget, &variable);
            if client.with_context(|| format!("model {name}"))?.is_none() {
                bail!(
                    "{name} needs a key for {address}: set {}, or name your own server with \
                     --model-url",
                    model.key_variable()
                );
            }
            let is_free = price_of(name, settings) == Some(ModelPrice::default());
            let free = if is_free {
                ", which counts as free"
            } else {
                ""
            };
            lines.push(format!("Model: {name} at {address}{free}"));
            lines.extend(model.spending_problem());
        }
        let logs = match config.mesh.clusters.first() {
            Some(cluster) if cluster.reads_logs() => {
                "patterns of their logs, the end of a crash's output, "
            }
            Some(cluster) if !cluster.quotes_output() => "",
            _ => "the end of a crash's output, ",
        };
        lines.push(format!(
            "For each problem it gets the names, status, events, changes and metrics of the \
             workloads involved, {logs}and runbook passages. Picket redacts these, and sends no \
             Secret. It spends at most {:.2} US dollars on a problem, and {:.2} in an hour.",
            settings.incident_cap_usd, settings.hour_cap_usd
        ));
        let opted_in = config.history.config_map_namespaces.iter();
        lines.extend(opted_in.map(|namespace| {
            format!("From {namespace}, it also gets ConfigMaps, arguments, variables and paths.")
        }));
        Ok(Some(lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(model: Option<&str>, url: Option<&str>) -> ModelChoice {
        ModelChoice {
            model: model.map(Into::into),
            model_url: url.map(Into::into),
        }
    }

    #[test]
    fn names_the_receiver_or_the_missing_key() {
        picket_tls::install();
        let announce = |choice: ModelChoice, key: Option<&str>| {
            choice.announce(Config::default(), |_| key.map(Into::into))
        };
        assert_eq!(announce(choice(None, None), Some("k")).unwrap(), None);
        let claude = || choice(Some("claude-sonnet-5-6"), None);
        let notice = announce(claude(), Some("k")).unwrap().unwrap();
        assert!(notice.contains("at https://api.anthropic.com/v1\n"));
        let error = announce(claude(), None).unwrap_err().to_string();
        assert!(error.contains("set ANTHROPIC_API_KEY"), "{error}");
    }

    #[test]
    fn own_server_gets_no_key_and_is_free_only_if_local_and_unknown() {
        for (name, url, is_free) in [
            ("qwen3", "http://127.0.0.1:11434/v1", true),
            ("claude-sonnet-5-6", "http://127.0.0.1:4000/v1", false),
            ("qwen3", "https://models.example/v1", false),
        ] {
            let mut config = Config::default();
            config.diagnostics.models.openai.api_key_env = "OPENAI_API_KEY".into();
            choice(Some(name), Some(url)).apply(&mut config);
            let model = configured_models(&config).remove(0);
            assert_eq!((model.address(), model.key_variable()), (url, ""));
            let price = price_of(name, model.settings);
            assert_eq!(price == Some(ModelPrice::default()), is_free, "{name}");
        }
        assert!(parse_url("").is_err() && parse_url("localhost:11434").is_err());
    }
}
