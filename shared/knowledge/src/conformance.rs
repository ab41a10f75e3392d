//! Conformance tests for every [`Embedder`]. They panic with the reason, so any test can call them.

use picket_core::ports::{Embedder, Embedding};

fn cosine(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(x, y)| x * y).sum()
}

/// Checks that the vectors have length 1 and the stated dimension, come in the right order, are the
/// same each time, and are closer for more similar texts.
///
/// # Panics
/// Panics if the embedder breaks the contract of the port.
pub fn assert_embedder_conforms(embedder: &dyn Embedder) {
    assert!(embedder.dimension() > 0, "the dimension must be positive");
    assert!(
        embedder
            .embed(&[])
            .expect("embedding an empty batch must succeed")
            .is_empty(),
        "an empty batch must return no vectors"
    );
    let texts: Vec<String> = [
        "the container was killed because it ran out of memory",
        "",
        "a certificate ends soon and has to be renewed",
        "the container ran out of memory and was killed, its limit is too small for what it needs \
         at peak load in the evening hours",
        "ünïcode — 日本語 🦀",
    ]
    .map(String::from)
    .to_vec();
    let embedded = embedder
        .embed_tokens(&texts)
        .expect("embedding plain texts must succeed");
    let vectors = embedder
        .embed(&texts)
        .expect("embedding plain texts must succeed");
    assert_eq!(vectors.len(), texts.len(), "each text must get one vector");
    assert_eq!(
        vectors,
        embedded.iter().map(|e| e.whole.clone()).collect::<Vec<_>>(),
        "`embed` and `embed_tokens` must return the same text vectors"
    );
    for (text, vector) in texts.iter().zip(&vectors) {
        assert_eq!(
            vector.len(),
            embedder.dimension(),
            "the vector of {text:?} must have the embedder's dimension"
        );
        assert!(
            vector.iter().all(|x| x.is_finite()),
            "the embedding of {text:?} must contain only finite values"
        );
        assert!(
            (cosine(vector, vector) - 1.0).abs() < 1e-3,
            "the vector of {text:?} is not a unit vector"
        );
    }
    assert_eq!(
        embedded,
        embedder
            .embed_tokens(&texts)
            .expect("embedding the same texts again must succeed"),
        "the same texts must give the same vectors"
    );
    for (text, beside) in texts.iter().zip(&embedded) {
        let alone = &embedder
            .embed_tokens(std::slice::from_ref(text))
            .expect("embedding a single text must succeed")[0];
        assert!(
            cosine(&alone.whole, &beside.whole) > 0.999,
            "the vector of {text:?} must not depend on the other texts in the batch"
        );
        assert_eq!(
            alone.tokens.tokens(),
            beside.tokens.tokens(),
            "tokens must not depend on the batch"
        );
        let kept = alone.tokens.best_similarities_in(&beside.tokens);
        assert!(
            kept.iter().all(|near| *near > 0.99),
            "token vectors must not depend on the batch: {kept:?}"
        );
    }
    assert_token_vectors(&embedded);
    let (near, far) = (
        cosine(&vectors[0], &vectors[3]),
        cosine(&vectors[0], &vectors[2]),
    );
    assert!(
        near > far,
        "similar texts must have a higher cosine ({near}) than unrelated ones ({far})"
    );
    let long = embedder
        .embed_tokens(&["memory ".repeat(20_000)])
        .expect("a long text must be truncated, not rejected");
    assert!(
        long.len() == 1 && !long[0].tokens.is_empty(),
        "a truncated text must still have token vectors"
    );
}

/// Checks the token embeddings: they are unit vectors of the stated dimension, an empty text has
/// none, and similar texts have more similar ones.
fn assert_token_vectors(embedded: &[Embedding]) {
    for embedding in embedded {
        let tokens = &embedding.tokens;
        assert_eq!(
            tokens.dimension(),
            embedding.whole.len(),
            "token vectors must have the same dimension as the text's vector"
        );
        assert!(
            tokens
                .best_similarities_in(tokens)
                .iter()
                .all(|near| (near - 1.0).abs() < 0.01),
            "each token vector must have a similarity of 1 with itself"
        );
    }
    assert!(
        embedded[1].tokens.is_empty() && embedded[0].tokens.len() >= 5,
        "each content word must have a token"
    );
    let mean = |a: usize, b: usize| {
        let near = embedded[a].tokens.best_similarities_in(&embedded[b].tokens);
        near.iter().sum::<f32>() / near.len().max(1) as f32
    };
    assert!(
        mean(0, 3) > mean(0, 2),
        "tokens of similar texts ({}) must be nearer than those of others ({})",
        mean(0, 3),
        mean(0, 2)
    );
}
