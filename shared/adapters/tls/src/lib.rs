//! Chooses the cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;

#[must_use]
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but certificates and NATS link it anyway"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`provider`] the default of this process, for the libraries that take no argument.
pub fn install() {
    // This fails only if one is already installed.
    _ = provider().install_default();
}
