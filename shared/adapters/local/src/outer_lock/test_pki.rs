//! Test certificates for a lock server with mutual TLS.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Usage, IsCa, Issuer,
    KeyPair,
};

/// A test CA with a server and a client certificate. All values are PEM-encoded.
pub struct TestPki {
    pub ca: String,
    /// Certificate and key for `localhost`.
    pub server: (String, String),
    /// Certificate and key of a client.
    pub client: (String, String),
}

impl TestPki {
    pub fn generate() -> Self {
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(DnType::CommonName, "test CA");
        let ca_key = KeyPair::generate().expect("cannot generate a key");
        let ca_pem = ca.self_signed(&ca_key).expect("cannot sign the CA").pem();
        let issuer = Issuer::new(ca, ca_key);
        let leaf = |name: &str, usages: &[Usage]| {
            let mut leaf = CertificateParams::new(vec![name.to_owned()]).expect("invalid name");
            leaf.distinguished_name.push(DnType::CommonName, name);
            leaf.extended_key_usages = usages.to_vec();
            let key = KeyPair::generate().expect("cannot generate a key");
            (
                leaf.signed_by(&key, &issuer)
                    .expect("cannot sign the certificate")
                    .pem(),
                key.serialize_pem(),
            )
        };
        // The server certificate also needs `ClientAuth`, because etcd's JSON gateway uses it to
        // connect to etcd's own gRPC server.
        let server = leaf("localhost", &[Usage::ServerAuth, Usage::ClientAuth]);
        let client = leaf("picket", &[Usage::ClientAuth]);
        Self {
            ca: ca_pem,
            server,
            client,
        }
    }

    /// Returns the names and contents of the server's files.
    pub fn files(&self) -> [(&str, &str); 3] {
        [
            ("ca.pem", &self.ca),
            ("server.pem", &self.server.0),
            ("server.key", &self.server.1),
        ]
    }

    /// Returns the client's certificate and key.
    pub fn identity(&self) -> (Vec<u8>, Vec<u8>) {
        (
            self.client.0.clone().into_bytes(),
            self.client.1.clone().into_bytes(),
        )
    }
}
