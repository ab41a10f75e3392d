//! A cache of embeddings on disk, so that an agent does not embed its knowledge
//! base again at every start.

use picket_core::action::Digest;
use picket_core::ports::{Embedder, Embedding, PortError, PortResult};
use picket_core::token_vectors::TokenVectors;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

/// Reads vectors from files in a folder. For texts without a file it calls the inner embedder and,
/// until [`Self::stop_writing`] is called, stores the result.
#[derive(Debug)]
pub struct CachedEmbedder<E> {
    inner: E,
    folder: PathBuf,
    sealed: AtomicBool,
}

impl<E: Embedder> CachedEmbedder<E> {
    /// Creates a cache in `folder`. Several models can share it.
    pub const fn new(inner: E, folder: PathBuf) -> Self {
        Self {
            inner,
            folder,
            sealed: AtomicBool::new(false),
        }
    }

    /// Stops writing new files. Call it once the texts that every start needs are embedded:
    /// storing all others would fill the disk.
    pub fn stop_writing(&self) {
        self.sealed.store(true, Ordering::Relaxed);
    }

    fn cache_file_path(&self, text: &str) -> PathBuf {
        let (model, text) = (self.inner.model(), Digest::of(text.as_bytes()));
        self.folder.join(format!("{model}{text}.tokens"))
    }

    /// Returns the stored embedding, or `None` if there is no file or it is incomplete. The file
    /// holds the vector of the whole text, then those of its tokens.
    fn load(&self, text: &str) -> Option<Embedding> {
        let bytes = fs::read(self.cache_file_path(text)).ok()?;
        let (own, tokens) = bytes.split_at_checked(self.inner.dimension() * size_of::<f32>())?;
        let (floats, _) = own.as_chunks::<4>();
        let whole = floats.iter().map(|f| f32::from_le_bytes(*f)).collect();
        let tokens =
            TokenVectors::from_bytes(tokens).filter(|t| t.dimension() == self.inner.dimension())?;
        Some(Embedding { whole, tokens })
    }

    fn store(&self, text: &str, embedding: &Embedding) -> std::io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        let mut bytes: Vec<u8> = embedding
            .whole
            .iter()
            .flat_map(|f| f.to_le_bytes())
            .collect();
        bytes.extend(embedding.tokens.to_bytes());
        picket_files::write_atomically(&self.cache_file_path(text), &bytes, 0o666)
    }
}

impl<E: Embedder> Embedder for CachedEmbedder<E> {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        let mut embeddings: Vec<Option<Embedding>> = texts.iter().map(|t| self.load(t)).collect();
        let missing: Vec<usize> = (0..texts.len())
            .filter(|i| embeddings[*i].is_none())
            .collect();
        let asked: Vec<String> = missing.iter().map(|i| texts[*i].clone()).collect();
        let made = if asked.is_empty() {
            Vec::new()
        } else {
            self.inner.embed_tokens(&asked)?
        };
        for (index, embedding) in missing.into_iter().zip(made) {
            if !self.sealed.load(Ordering::Relaxed)
                && let Err(error) = self.store(&texts[index], &embedding)
            {
                tracing::warn!(%error, folder = %self.folder.display(), "cannot cache an embedding; it will be recomputed next time");
            }
            embeddings[index] = Some(embedding);
        }
        let whole: Option<Vec<_>> = embeddings.into_iter().collect();
        whole.ok_or_else(|| {
            PortError::refused(
                "embedding",
                "the embedder returned fewer vectors than texts",
            )
        })
    }

    fn embed_query(&self, query: &str) -> PortResult<Embedding> {
        self.inner.embed_query(query)
    }

    fn dimension(&self) -> usize {
        self.inner.dimension()
    }

    fn model(&self) -> &str {
        self.inner.model()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_knowledge::embed_hash::HashEmbedder;

    #[test]
    fn passes_conformance_suite() {
        let folder = tempfile::tempdir().unwrap();
        picket_knowledge::conformance::assert_embedder_conforms(&CachedEmbedder::new(
            HashEmbedder,
            folder.path().to_owned(),
        ));
    }

    #[test]
    fn reads_cached_embeddings_and_stops_writing_on_request() {
        let folder = tempfile::tempdir().unwrap();
        let files = || fs::read_dir(folder.path()).unwrap().count();
        let embedder = CachedEmbedder::new(HashEmbedder, folder.path().to_owned());
        let texts = ["a full disk".to_owned(), "a slow query".to_owned()];
        let first = embedder.embed_tokens(&texts).unwrap();
        assert_eq!(files(), 2);
        // The changed vector comes back, which shows that it was read from the file
        // and not computed again.
        let changed = Embedding {
            whole: vec![0.5; embedder.dimension()],
            tokens: first[1].tokens.clone(),
        };
        embedder.store(&texts[0], &changed).unwrap();
        assert_eq!(
            embedder.embed_tokens(&texts).unwrap(),
            [changed, first[1].clone()]
        );
        let whole = fs::read(embedder.cache_file_path(&texts[1])).unwrap();
        for torn in [&b"torn"[..], &whole[..whole.len() - 1]] {
            fs::write(embedder.cache_file_path(&texts[0]), torn).unwrap();
            assert_eq!(
                embedder.embed_tokens(&texts).unwrap(),
                first,
                "an embedding with a damaged cache file must be recomputed"
            );
        }
        embedder.stop_writing();
        embedder.embed(&["a query".to_owned()]).unwrap();
        assert_eq!(files(), 2);
    }
}
