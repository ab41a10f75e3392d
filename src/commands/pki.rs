//! `picket pki init | issue | renew | gateway-tls`.

use picket_coordinator::pki;
use picket_core::config::SANDBOX_PREFIX;
use picket_core::ids::{AgentKind, Principal};
use std::path::PathBuf;

/// Certificates and keys.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum PkiCommand {
    /// Create a CA, a certificate for each role, and the keys that sign permits and tokens.
    Init {
        /// Output directory, which must be empty or new.
        dir: PathBuf,
        /// Comma-separated cluster names. Each gets an observer and an actuator certificate.
        #[arg(long, value_delimiter = ',', required = true)]
        clusters: Vec<String>,
        /// Comma-separated names of the users who get a certificate. Each is an admin until `picket
        /// role grant` narrows the role.
        #[arg(long, value_delimiter = ',', default_value = "operator")]
        people: Vec<String>,
        /// Number of coordinator nodes.
        #[arg(long, default_value_t = 3)]
        nodes: u64,
        /// Comma-separated host names and IP addresses of the coordinator nodes.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
        /// Create a CA for a sandbox, in which agents can be promoted without evidence. The names
        /// of the clusters must begin with `sandbox`.
        #[arg(long)]
        sandbox: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Issue certificates for more nodes, users or clusters from an existing CA.
    Issue {
        /// Directory created by `picket pki init`. Must contain ca.key.
        dir: PathBuf,
        /// Identities to issue certificates for: node:N, human:NAME, observer:CLUSTER,
        /// actuator:CLUSTER, agent:NAME, dashboard, gateway, hub, sign-in, notifier, recorder, backup.
        #[arg(required = true)]
        principals: Vec<Principal>,
        /// Comma-separated host names and IP addresses of the coordinator nodes.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Renew the certificates that are past a third of their life. Running roles need no restart.
    Renew {
        /// Directory created by `picket pki init`. Must contain ca.key.
        dir: PathBuf,
        /// Comma-separated host names and IP addresses to add to the certificates of the nodes.
        #[arg(long, value_delimiter = ',')]
        hosts: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Create missing keys and renew certificates in Kubernetes Secrets. It runs in a pod.
    Secrets(super::pki_secrets::SecretsOptions),
    /// Issue or replace the gateway's TLS server certificate.
    GatewayTls {
        /// Directory created by `picket pki init`. Must contain ca.key.
        dir: PathBuf,
        /// Comma-separated host names and IP addresses that clients use to reach the gateway.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the folder already contains certificates or cannot be written.
pub async fn run(command: &PkiCommand) -> anyhow::Result<()> {
    let (dir, json, stems, message) = match command {
        PkiCommand::Init {
            dir,
            clusters,
            people,
            nodes,
            hosts,
            sandbox,
            json,
        } => {
            let principals = all_principals(*nodes, clusters, people);
            if *sandbox {
                anyhow::ensure!(
                    clusters.iter().all(|name| name.starts_with(SANDBOX_PREFIX)),
                    "--clusters: with --sandbox, each name must begin with `{SANDBOX_PREFIX}`"
                );
                pki::init_demo(dir, &principals, hosts)?;
            } else {
                pki::init(dir, &principals, hosts)?;
            }
            let message = format!(
                "{} certificates and the permit key are in {}; keep ca.key and permit-signing.key \
                 only on the coordinator's machines, and token-signing.key only with the sign-in \
                 process",
                principals.len(),
                dir.display()
            );
            (
                dir,
                json,
                principals.iter().map(Principal::file_stem).collect(),
                message,
            )
        }
        PkiCommand::Issue {
            dir,
            principals,
            hosts,
            json,
        } => {
            pki::issue_certificates(dir, principals, hosts)?;
            let line = |principal: &Principal| {
                let note = match principal {
                    Principal::Agent(agent) if !agent.is_built_in() => {
                        "; this agent is not built in, and can propose only after `picket agent \
                         register`"
                    }
                    Principal::SignIn => {
                        "; keep token-signing.key only with the sign-in process, and copy \
                         token-verify.pub to every coordinator node"
                    }
                    Principal::Hub => {
                        "; it also needs issuer.pem, issuer.key and permit-verify.pub"
                    }
                    _ => "",
                };
                format!(
                    "{principal}: {0}.pem and {0}.key in {1}{note}",
                    principal.file_stem(),
                    dir.display()
                )
            };
            let message = principals.iter().map(line).collect::<Vec<_>>().join("\n");
            (
                dir,
                json,
                principals.iter().map(Principal::file_stem).collect(),
                message,
            )
        }
        PkiCommand::Secrets(options) => return super::pki_secrets::run(options).await,
        PkiCommand::Renew { dir, hosts, json } => {
            anyhow::ensure!(
                dir.join("ca.key").exists(),
                "{} has no ca.key",
                dir.display()
            );
            let renewed = pki::renew(dir, hosts, std::time::SystemTime::now())?;
            let stems: Vec<_> = renewed.iter().map(Principal::file_stem).collect();
            let message = if stems.is_empty() {
                "no certificate is due".to_owned()
            } else {
                format!(
                    "renewed {}; copy each .pem file to its role",
                    stems.join(", ")
                )
            };
            (dir, json, stems, message)
        }
        PkiCommand::GatewayTls { dir, hosts, json } => {
            pki::issue_gateway_tls(dir, hosts)?;
            let message = format!(
                "{0}.pem and {0}.key, valid for {1}\nstart the gateway with them as --tls-cert \
                 and --tls-key; senders check the certificate with {2}",
                dir.join(pki::GATEWAY_TLS_FILE_STEM).display(),
                hosts.join(", "),
                dir.join("ca.pem").display()
            );
            (
                dir,
                json,
                vec![pki::GATEWAY_TLS_FILE_STEM.to_owned()],
                message,
            )
        }
    };
    if *json {
        let files = |extension: &str| {
            stems
                .iter()
                .map(|stem| dir.join(format!("{stem}.{extension}")))
                .collect::<Vec<_>>()
        };
        let (ca, certificates, keys) = (dir.join("ca.pem"), files("pem"), files("key"));
        return super::print_json(
            &serde_json::json!({ "ca": ca, "certificates": certificates, "keys": keys }),
        );
    }
    println!("{message}");
    Ok(())
}

fn all_principals(nodes: u64, clusters: &[String], people: &[String]) -> Vec<Principal> {
    let mut principals: Vec<_> = (1..=nodes).map(Principal::Node).collect();
    principals.extend(AgentKind::ALL.map(Principal::Agent));
    for cluster in clusters {
        principals.push(Principal::Observer(cluster.as_str().into()));
        principals.push(Principal::Actuator(cluster.as_str().into()));
    }
    principals.extend(people.iter().cloned().map(Principal::Human));
    principals.extend([
        Principal::Dashboard,
        Principal::Gateway,
        Principal::SignIn,
        Principal::Notifier,
        Principal::Recorder,
    ]);
    principals
}
