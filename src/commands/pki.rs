//! `picket pki init | issue | gateway-tls`.

use picket_coordinator::pki;
use picket_core::ids::{AgentKind, Principal};
use std::path::PathBuf;

/// Certificates and keys.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum PkiCommand {
    /// Create a CA, a certificate for each role, and the key that signs permits.
    Init {
        /// Output directory, which must be empty or new.
        dir: PathBuf,
        /// Comma-separated cluster names. Each gets an observer and an actuator certificate.
        #[arg(long, value_delimiter = ',', required = true)]
        clusters: Vec<String>,
        /// Comma-separated names of the users who may approve actions and set STOP.
        #[arg(long, value_delimiter = ',', default_value = "operator")]
        people: Vec<String>,
        /// Number of coordinator nodes.
        #[arg(long, default_value_t = 3)]
        nodes: u64,
        /// Comma-separated host names and IP addresses of the coordinator nodes.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
    },
    /// Issue certificates for more nodes, users or clusters from an existing CA.
    Issue {
        /// Directory created by `picket pki init`. Must contain ca.key.
        dir: PathBuf,
        /// Identities to issue certificates for: node:N, human:NAME, observer:CLUSTER, actuator:CLUSTER, agent:KIND, dashboard, gateway.
        #[arg(required = true)]
        principals: Vec<Principal>,
        /// Comma-separated host names and IP addresses of the coordinator nodes.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
    },
    /// Issue or replace the gateway's TLS server certificate.
    GatewayTls {
        /// Directory created by `picket pki init`. Must contain ca.key.
        dir: PathBuf,
        /// Comma-separated host names and IP addresses that clients use to reach the gateway.
        #[arg(long, value_delimiter = ',', default_value = "localhost,127.0.0.1")]
        hosts: Vec<String>,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the folder already contains certificates or cannot be written.
pub fn run(command: &PkiCommand) -> anyhow::Result<()> {
    let (dir, clusters, people, nodes, hosts) = match command {
        PkiCommand::Init { dir, clusters, people, nodes, hosts } => (dir, clusters, people, nodes, hosts),
        PkiCommand::Issue { dir, principals, hosts } => {
            pki::issue(dir, principals, hosts)?;
            for principal in principals {
                println!("{principal}: {0}.pem and {0}.key in {1}", principal.file_stem(), dir.display());
            }
            return Ok(());
        }
        PkiCommand::GatewayTls { dir, hosts } => {
            pki::issue_gateway_tls(dir, hosts)?;
            let file = |end: &str| dir.join(format!("{}.{end}", pki::GATEWAY_TLS)).display().to_string();
            println!("{} and {}, valid for {}", file("pem"), file("key"), hosts.join(", "));
            println!(
                "start the gateway with them as --tls-cert and --tls-key; senders check the certificate with {}",
                dir.join("ca.pem").display()
            );
            return Ok(());
        }
    };
    let mut principals: Vec<_> = (1..=*nodes).map(Principal::Node).collect();
    principals.extend(AgentKind::ALL.map(Principal::Agent));
    principals.extend(clusters.iter().flat_map(|c| [Principal::Observer(c.as_str().into()), Principal::Actuator(c.as_str().into())]));
    principals.extend(people.iter().cloned().map(Principal::Human));
    principals.extend([Principal::Dashboard, Principal::Gateway]);
    pki::init(dir, &principals, hosts)?;
    println!(
        "{} certificates and the permit key are in {}; keep ca.key and permit-signing.key only on the coordinator's machines",
        principals.len(),
        dir.display()
    );
    Ok(())
}
