//! Sets a test up in the real cluster.

use super::*;

impl Fixture {
    pub(super) async fn real(name: &str, kind: Kind) -> Self {
        let scene = Self::with_real_namespace(name, kind).await;
        assert_eq!(scene.apply("512Mi", false).await.0, 201);
        scene.wait_for_rollout().await;
        scene
    }

    /// Creates the namespace in the real cluster, but no workload yet.
    pub(super) async fn with_real_namespace(name: &str, kind: Kind) -> Self {
        let _unfenced = Some(Arc::new(CLUSTER_FENCE.read().await));
        Self {
            _unfenced,
            ..Self::create_real_namespace(name, kind).await
        }
    }

    pub(super) async fn create_real_namespace(name: &str, kind: Kind) -> Self {
        let kubeconfig = &std::env::var(KUBECONFIG_ENV_VAR).expect(KUBECONFIG_ENV_VAR);
        let name = name.replace('_', "-");
        picket_tls::install();
        let admin = client_from_kubeconfig(kubeconfig, None).await;
        let service = ServiceId::of_workload(
            "real",
            &format!("picket-live-{name}"),
            kind.as_str(),
            "cart",
        );
        let path = "/api/v1/namespaces/picket/serviceaccounts/actuator/token";
        let (code, token) = send_request(
            &admin,
            "POST",
            path,
            JSON_CONTENT_TYPE,
            &json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}),
        )
        .await;
        assert_eq!(code, 201, "are picket's manifests applied? {token}");
        let token = token["status"]["token"].as_str().unwrap().to_owned();
        let actuator = client_from_kubeconfig(kubeconfig, Some(token)).await;
        let scene = Self {
            admin,
            actuator: ApiObjects::new(actuator, TIMEOUT_MS),
            service,
            simulated: None,
            _unfenced: None,
        };
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": scene.service.namespace}});
        scene.create("/api/v1/namespaces", &namespace).await;
        scene
    }
}
