//! Simulates cert-manager, which issues a certificate when the condition `Issuing` is true.

use super::SimCluster;
use crate::objects;
use base64::Engine as _;
use picket_core::time::Timestamp;
use serde_json::json;

impl SimCluster {
    pub(super) fn renew_certificate(&mut self, at: usize) {
        let key = objects::certificate_key(&self.services[at].spec);
        let Some(object) = self.services[at]
            .certificate
            .as_ref()
            .and_then(|_| self.store.get(&key).cloned())
        else {
            return;
        };
        let is_requested = object["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|condition| condition["type"] == "Issuing" && condition["status"] == "True");
        let (wait, late) = (
            self.random_delay_ms(self.parameters.certificate_issue_s),
            self.remedy_delay_ms(at),
        );
        let (now, refused) = (self.now, self.issuer_refuses_first_renewal(at));
        let Some(certificate) = self.services[at].certificate.as_mut() else {
            return;
        };
        if is_requested && certificate.issuing.is_none() {
            certificate.requests += 1;
            if refused && certificate.requests == 1 {
                return self.fail_issuance(at);
            }
            certificate.issuing = Some(now.plus_ms(wait + late));
        }
        if certificate.issuing.is_some_and(|done| done <= now) {
            certificate.issuing = None;
            certificate.issued += 1;
            let not_after = now.plus_ms((self.parameters.certificate_life_s * 1000.0) as i64);
            self.issue_certificate(at, not_after);
        }
    }

    fn fail_issuance(&mut self, at: usize) {
        let key = objects::certificate_key(&self.services[at].spec);
        self.store.update(&key, |object| {
            object["status"]["lastFailureTime"] = json!(self.now.to_rfc3339());
            object["status"]["conditions"] = json!([
                {"type": "Ready", "status": "True"},
                {"type": "Issuing", "status": "False", "message": "the issuer denied the request"},
            ]);
        });
    }

    fn write_certificate(&mut self, at: usize, not_after: Timestamp) {
        let spec = &self.services[at].spec;
        let key = objects::certificate_key(spec);
        // Fails if the Certificate exists already.
        _ = self.store.create(json!({
            "apiVersion": key.api_version, "kind": key.kind,
            "metadata": {"namespace": key.namespace, "name": key.name},
            "spec": {"secretName": spec.secret_name(), "issuerRef": {"name": "internal-ca"}},
        }));
        self.store.update(&key, |object| {
            object["status"] = json!({
                "conditions": [{"type": "Ready", "status": "True"}],
                "notAfter": not_after.to_rfc3339(),
                "revision": object["status"]["revision"].as_u64().unwrap_or(0) + 1,
            });
        });
    }

    /// Stores a real certificate that expires at `not_after`. Its key is random, so the stored
    /// bytes differ between runs, but the telemetry does not.
    pub(crate) fn issue_certificate(&mut self, at: usize, not_after: Timestamp) {
        let spec = self.services[at].spec.clone();
        let (certificate, key) = match generate_self_signed_certificate(
            &objects::common_name(&spec),
            self.now,
            not_after,
        ) {
            Ok(pair) => pair,
            Err(error) => {
                tracing::error!(%error, service = spec.name, "cannot create a certificate");
                return;
            }
        };
        self.write_certificate(at, not_after);
        let store_key = objects::secret_key(&spec);
        if self.store.get(&store_key).is_some() {
            self.store.update(&store_key, |secret| {
                secret["data"] = json!({"tls.crt": certificate, "tls.key": key});
                secret["metadata"]["annotations"][objects::NOT_AFTER_ANNOTATION] =
                    json!(not_after.to_rfc3339());
            });
        } else if let Err(error) =
            self.store
                .create(objects::secret(&spec, &certificate, &key, not_after))
        {
            tracing::error!(%error, service = spec.name, "cannot create a Secret");
        }
        self.services[at]
            .certificate
            .get_or_insert_default()
            .not_after = not_after;
    }
}

fn generate_self_signed_certificate(
    name: &str,
    not_before: Timestamp,
    not_after: Timestamp,
) -> Result<(String, String), rcgen::Error> {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let at = |t: Timestamp| epoch + std::time::Duration::from_millis(t.0.max(0).unsigned_abs());
    let key = rcgen::KeyPair::generate()?;
    let mut parameters = rcgen::CertificateParams::new(vec![name.to_owned()])?;
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    parameters.not_before = at(not_before);
    parameters.not_after = at(not_after);
    let pem = parameters.self_signed(&key)?.pem();
    let base64 = base64::engine::general_purpose::STANDARD;
    Ok((base64.encode(pem), base64.encode(key.serialize_pem())))
}
