//! Loads the models that search and shorten runbooks, as `diagnostics.rag` names them.

use anyhow::Context as _;
use picket_built_in_agents::built_in_documents;
use picket_core::config::{Compression, Rag};
use picket_core::ports::PortError;
use picket_diagnosis::Retriever;
use picket_diagnosis::compress::Compressor;
use picket_embedding::model::{self, Model};
use picket_embedding::{BertEmbedder, CachedEmbedder, CrossEncoder, TokenCounter, WordRater};
use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::sync::{Arc, Mutex, PoisonError};

/// Approximate bytes per language model token in English text.
const BYTES_PER_TOKEN: usize = 4;

/// The embedding model. It caches new embeddings on disk until [`CachedEmbedder::stop_writing`].
pub type SharedEmbedder = Arc<CachedEmbedder<BertEmbedder>>;

/// Passages are embedded in parallel already, and candle's own threads then only spin. They belong
/// to no pool of rayon. Only a variable turns them off, and a process cannot safely set its own.
pub fn restart_without_spinning_threads() {
    const VARIABLE: &str = "CANDLE_NUM_THREADS";
    if std::env::var_os(VARIABLE).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        let (mut same, mut arguments) = (std::process::Command::new(program), std::env::args_os());
        same.arg0(arguments.next().unwrap_or_default());
        same.args(arguments).env(VARIABLE, "1");
        if std::env::var_os("RAYON_NUM_THREADS").is_none()
            && let Ok(cores) = std::thread::available_parallelism()
        {
            // Otherwise candle reads /proc/cpuinfo for each product of matrices.
            same.env("RAYON_NUM_THREADS", cores.to_string());
        }
        // If this fails, embedding only takes more CPU time.
        _ = same.exec();
    }
}

/// Returns the configured embedding model, which a process loads only once. Returns `None` if the
/// user has chosen no model and the default one is not installed.
///
/// # Errors
/// Returns an error if the model is damaged, or if one that the user has chosen is missing.
pub fn load_embedder(rag: &Rag) -> anyhow::Result<Option<SharedEmbedder>> {
    static LOADED: Mutex<BTreeMap<String, SharedEmbedder>> = Mutex::new(BTreeMap::new());
    let name = &rag.embedding_model;
    let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(embedder) = loaded.get(name) {
        return Ok(Some(embedder.clone()));
    }
    let is_chosen = name != model::EMBEDDER.name || std::env::var_os(model::DIR_VARIABLE).is_some();
    let folder = match Model::named(name).and_then(|model| model.locate()) {
        Err(missing @ PortError::NotFound { .. }) if !is_chosen => {
            tracing::warn!("runbook search uses keywords only: {missing}");
            return Ok(None);
        }
        folder => folder.context("diagnostics.rag.embedding_model")?,
    };
    let model = BertEmbedder::load(&folder).context("diagnostics.rag.embedding_model")?;
    let folder_name = folder.file_name().unwrap_or_default().to_string_lossy();
    let vectors = match name == model::EMBEDDER.name {
        true => format!("vectors-{name}"),
        false => format!("vectors-{folder_name}"),
    };
    let embedder = Arc::new(CachedEmbedder::new(model, folder.with_file_name(vectors)));
    loaded.insert(name.clone(), embedder.clone());
    Ok(Some(embedder))
}

/// Returns the search index over the built-in runbooks, with the configured models.
///
/// # Errors
/// Returns an error if a configured model cannot be loaded.
pub fn load_retriever(rag: &Rag) -> anyhow::Result<Retriever> {
    let embedder = load_embedder(rag)?;
    let retriever = Retriever::new(built_in_documents(), embedder.clone().map(|e| e as _))?;
    if let Some(embedder) = embedder {
        embedder.stop_writing();
    }
    if rag.cross_encoder.is_empty() {
        return Ok(retriever);
    }
    let scorer = Model::named(&rag.cross_encoder)
        .and_then(|model| CrossEncoder::load(&model.locate()?))
        .context("diagnostics.rag.cross_encoder")?;
    Ok(retriever.with_reranker(Arc::new(scorer)))
}

/// Same as [`load_retriever`] with the default configuration.
///
/// # Errors
/// Returns an error if the default model is damaged.
pub fn load_retriever_with_fallback() -> anyhow::Result<Retriever> {
    load_retriever(&Rag::default())
}

/// Same as [`load_retriever_with_fallback`], for results that must not depend on the machine.
///
/// # Errors
/// Returns an error if the default model is missing.
pub fn load_shared_retriever() -> anyhow::Result<Arc<Retriever>> {
    model::locate()?;
    load_retriever_with_fallback().map(Arc::new)
}

/// Returns the configured compressor of the passages that language models read. Without the
/// embedding model, it estimates tokens and drops whole sentences.
///
/// # Errors
/// Returns an error if a configured model cannot be loaded.
pub fn build_compressor(rag: &Rag) -> anyhow::Result<Option<Compressor>> {
    if rag.context_compression == Compression::None {
        return Ok(None);
    }
    let mut compressor = Compressor {
        target_tokens: rag.target_tokens as usize,
        count: Arc::new(|text| text.len().div_ceil(BYTES_PER_TOKEN)),
        information: None,
    };
    let drops_words = rag.context_compression == Compression::Llmlingua;
    if load_embedder(rag)?.is_some() {
        let folder = Model::named(&rag.embedding_model)?.directory;
        let counter = TokenCounter::load(&folder)?;
        compressor.count = Arc::new(move |text| counter.count(text));
        if drops_words {
            let rater = WordRater::load(&folder)?;
            compressor.information = Some(Arc::new(move |word| rater.rate(word)));
        }
    } else if drops_words {
        tracing::warn!(
            "context_compression: llmlingua needs the embedding model; using extractive"
        );
    }
    Ok(Some(compressor))
}
