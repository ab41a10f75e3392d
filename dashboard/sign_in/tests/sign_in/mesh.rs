//! One coordinator node, and a sign-in process behind a stand-in for the dashboard.

use crate::browser::{Browser, Page};
use crate::provider::Provider;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use picket_adapters::clock::wall_clock;
use picket_coordinator::tls::{TlsIdentity, principal_of};
use picket_coordinator::{NodeConfig, NodeHandle, RaftTimers, pki, serve_on};
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::{AccessChange, Binding, Role, SecondAdmin};
use picket_core::config::SignInSettings;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal};
use picket_core::secret::Secret;
use picket_sign_in::client::{ModelWarnings, SignIn as _, SignInClient};
use picket_sign_in::listen::{self, Identify};
use picket_sign_in::{ServiceSettings, SignInService, api, router};
use picket_state_machine::Settings;
use picket_test_kit::eventually;
use reqwest::Method;
use serde_json::{Value, json};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub const PASSWORD: &str = "long-enough-for-a-test";

async fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

pub fn operator() -> Principal {
    Principal::Human("operator".into())
}

pub struct Mesh {
    /// The dashboard's address.
    pub url: String,
    /// Added to the clock of the sign-in process.
    pub ahead_ms: Arc<AtomicI64>,
    /// What the dashboard says of the waiting actions.
    pub warnings: Arc<Mutex<ModelWarnings>>,
    sign_in_address: String,
    node_address: String,
    tasks: JoinSet<()>,
    _node: NodeHandle,
    folder: tempfile::TempDir,
}

impl Mesh {
    /// Starts a mesh with local users, in which every approval needs two people.
    pub async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let principals = [
            Principal::Node(1),
            Principal::SignIn,
            Principal::Dashboard,
            Principal::Agent(AgentKind::Sre),
            Principal::Observer("east".into()),
            Principal::Actuator("east".into()),
            operator(),
        ];
        pki::init_demo(&folder.path().join("pki"), &principals, &[]).unwrap();
        std::fs::create_dir(folder.path().join("sign_in")).unwrap();
        let (listener, node_address) = bind().await;
        let config = NodeConfig {
            id: 1,
            listen: node_address.clone(),
            peers: [(1, node_address.clone())].into(),
            data_dir: folder.path().join("node"),
            pki_dir: folder.path().join("pki"),
            settings: Settings {
                demonstration: true,
                two_person_severities: vec![1, 2, 3, 4],
                ..Settings::default()
            },
            clock: Arc::new(wall_clock),
            bootstrap: true,
            timers: RaftTimers::default(),
        };
        let mut mesh = Self {
            url: String::new(),
            ahead_ms: Arc::default(),
            warnings: Arc::default(),
            sign_in_address: String::new(),
            node_address,
            tasks: JoinSet::new(),
            _node: serve_on(listener, config).await.unwrap(),
            folder,
        };
        let (client, required) = (mesh.client(&operator()), SecondAdmin::default());
        eventually("the node has raised its rule level", async || {
            let harmless = Command::from(AccessChange::SetSecondAdmin { required });
            matches!(client.submit_once(harmless).await, Ok(Answer::Done))
        })
        .await;
        mesh.restart(|_, _| ()).await;
        mesh
    }

    /// Starts a mesh with a provider, whose group `oncall` may approve.
    pub async fn with_provider() -> (Self, Provider) {
        let mut mesh = Self::start().await;
        mesh.grant("group:oncall", Role::Approver).await;
        let provider = mesh.restart_with_provider(|_| ()).await;
        (mesh, provider)
    }

    pub async fn restart_with_provider(
        &mut self,
        configure: impl FnOnce(&mut SignInSettings),
    ) -> Provider {
        let started = self.restart(|url, settings| {
            let provider = Provider::start(url);
            settings.provider = provider.settings();
            configure(settings);
            provider
        });
        started.await
    }

    /// Replaces the sign-in process and the dashboard. `configure` gets the new address.
    pub async fn restart<T>(
        &mut self,
        configure: impl FnOnce(&str, &mut SignInSettings) -> T,
    ) -> T {
        self.tasks.shutdown().await;
        let ((front, front_address), (back, back_address)) = (bind().await, bind().await);
        (self.url, self.sign_in_address) = (format!("http://{front_address}"), back_address);
        let mut sign_in = SignInSettings {
            dashboard_url: self.url.clone(),
            ..SignInSettings::default()
        };
        let configured = configure(&self.url, &mut sign_in);
        let ahead_ms = self.ahead_ms.clone();
        let settings = ServiceSettings {
            public_url: sign_in.dashboard_url.clone(),
            sign_in,
            data_dir: self.path("sign_in"),
            token_key: pki::read_token_signing_key(&self.path("pki")).unwrap(),
            clock: Arc::new(move || wall_clock().plus_ms(ahead_ms.load(Ordering::Relaxed))),
            password_iterations: NonZeroU32::new(100).unwrap(),
        };
        let service = SignInService::open(settings, self.client(&Principal::SignIn));
        let service = Arc::new(service.unwrap());
        let tls = self.identity(&Principal::SignIn).server_config().unwrap();
        let identify: Identify = |certificate| principal_of(certificate).ok();
        self.tasks.spawn(async move {
            let served = listen::serve(back, tls, identify, router(service.clone()));
            tokio::select! {
                never = served => match never {},
                never = service.follow_roles() => match never {},
            }
        });
        let dashboard = stand_in_for_dashboard(
            self.sign_in_client(&Principal::Dashboard),
            self.warnings.clone(),
        );
        self.tasks
            .spawn(async move { axum::serve(front, dashboard).await.unwrap() });
        configured
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn identity(&self, principal: &Principal) -> TlsIdentity {
        TlsIdentity::read(&self.path("pki"), principal).unwrap()
    }

    pub fn client(&self, principal: &Principal) -> CoordinatorClient {
        let endpoints = vec![self.node_address.clone()];
        CoordinatorClient::from_pki_dir(&self.path("pki"), principal, endpoints).unwrap()
    }

    pub fn sign_in_client(&self, principal: &Principal) -> SignInClient {
        let tls = self.identity(principal).client_config().unwrap();
        SignInClient::new(&self.sign_in_address, tls).unwrap()
    }

    pub fn browser(&self) -> Browser {
        Browser::new(&self.url, &self.path("pki/ca.pem"))
    }

    /// Reads a page as a script does.
    pub async fn get_with_token(&self, token: &str, path: &str) -> Page {
        let mut script = self.browser();
        let request = script.request(Method::GET, path).bearer_auth(token);
        script.send(request).await
    }

    /// Returns the client with which the dashboard acts for a session.
    pub fn client_for(&self, session: api::Session) -> CoordinatorClient {
        let dashboard = self.client(&Principal::Dashboard);
        dashboard.on_behalf_of(OnBehalfOf::Token {
            token: Secret::new(session.token),
            confirmation: None,
        })
    }

    /// Submits a command with an admin's certificate.
    pub async fn submit(&self, command: impl Into<Command>) -> Answer {
        let client = self.client(&operator());
        let answer = client.submit_once(command.into()).await.unwrap();
        assert!(!matches!(answer, Answer::Refused { .. }), "{answer:?}");
        answer
    }

    pub async fn grant(&self, subject: &str, role: Role) -> Answer {
        let binding = Binding::everywhere(subject.parse().unwrap(), role);
        self.submit(AccessChange::GrantRole { binding }).await
    }

    pub async fn require_second_admin_for_grants(&self) {
        let required = SecondAdmin {
            grant_role: true,
            ..SecondAdmin::default()
        };
        self.submit(AccessChange::SetSecondAdmin { required }).await;
    }

    /// Calls a JSON route with an admin's certificate, and returns the status and the answer.
    pub async fn administer(&self, method: Method, path: &str, body: Value) -> (u16, Value) {
        let request = self.sign_in_client(&operator()).request(method, path);
        let request = request.header("x-picket", "1").json(&body);
        let answer = picket_http::send(request, 1 << 20).await.unwrap();
        let json = serde_json::from_slice(&answer.body).unwrap_or_default();
        (answer.status, json)
    }

    /// Removes a user or token, and returns the status.
    pub async fn remove(&self, path: &str, name: &str) -> u16 {
        let path = format!("{path}?name={}", api::encode(name));
        self.administer(Method::DELETE, &path, Value::Null).await.0
    }

    /// Adds a user or token, and returns the link or the token.
    pub async fn create(&self, path: &str, body: Value) -> String {
        let (status, answer) = self.administer(Method::POST, path, body).await;
        assert_eq!(status, 200);
        answer["secret"].as_str().unwrap().to_owned()
    }

    /// Returns the browser of a new local user who is signed in.
    pub async fn add_user(&self, name: &str, role: Role) -> Browser {
        self.grant(&format!("user:{name}"), role).await;
        let link = self.create(api::USERS, json!({ "name": name })).await;
        let mut browser = self.browser();
        let page = browser.set_password(&link, PASSWORD).await;
        assert_eq!((page.status, page.text.as_str()), (200, name));
        browser
    }
}

/// Every page outside the sign-in process shows the name of the user.
fn stand_in_for_dashboard(
    sign_in: SignInClient,
    warnings: Arc<Mutex<ModelWarnings>>,
) -> axum::Router {
    axum::Router::new().fallback(move |mut request: Request| {
        request
            .extensions_mut()
            .insert(warnings.lock().unwrap().clone());
        let sign_in = sign_in.clone();
        async move {
            if request.uri().path().starts_with(api::PREFIX) {
                return sign_in.forward(request).await;
            }
            let headers = request.headers().clone();
            let session = sign_in.session(&headers).await;
            session.map(|session| session.name).into_response()
        }
    })
}
