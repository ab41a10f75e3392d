use super::*;
use crate::{ApiObjects, Kubeconfig};
use picket_inventory::ContainerLog;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

fn chosen(server: &str, url: Option<&str>, variables: &[(&str, &str)]) -> Option<String> {
    let environment = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let proxy = choose_proxy(&server.parse().unwrap(), url, environment);
    proxy.unwrap().map(|proxy| proxy.to_string())
}

#[test]
fn no_proxy_exempts_the_servers_that_kubectl_exempts() {
    for (server, exceptions, is_direct) in [
        ("api.example", "", false),
        ("api.example", "gate.example", false),
        ("api.example", "other, API.example,", true),
        ("api.example", "example", true),
        ("api.example", "*.example", true),
        ("api.example", ".api.example", false),
        ("api.example", "pi.example", false),
        ("api.example", "api.example:443", true),
        ("api.example:6443", "api.example:443", false),
        ("192.0.2.9", "*", true),
        ("192.0.2.9", "192.0.2.9", true),
        ("192.0.2.9", "192.0.2.0/28", true),
        ("192.0.2.9", "192.0.2.0/29,192.0.2.9/99", false),
        ("[2001:db8::9]:6443", "2001:db8::/32", true),
        ("[2001:db8::9]:6443", "[2001:db8::9]:6443", true),
        ("127.0.0.1:6443", "", true),
    ] {
        let variables = [
            ("https_proxy", "gate.example:3128"),
            ("NO_PROXY", exceptions),
        ];
        assert_eq!(
            chosen(&format!("https://{server}"), None, &variables).as_deref(),
            (!is_direct).then_some("http://gate.example:3128/"),
            "{server} with {exceptions}"
        );
    }
}

#[test]
fn proxy_url_wins_and_errors_omit_the_password() {
    let variables = [("HTTPS_PROXY", "http://other.example"), ("NO_PROXY", "*")];
    assert_eq!(
        chosen(
            "https://api.example",
            Some("socks5h://gate.example"),
            &variables
        )
        .as_deref(),
        Some("socks5://gate.example:1080/")
    );
    assert_eq!(chosen("http://api.example", None, &variables[..1]), None);
    for url in ["ftp://me:hush@gate", "http://me:hush@a b"] {
        let error = parse_proxy("proxy-url", url).unwrap_err();
        assert!(
            error.contains("proxy-url") && !error.contains("hush"),
            "{error}"
        );
    }
}

/// Accepts the handshake of a SOCKS5 or HTTP proxy, whichever the client begins.
async fn accept_handshake(client: &mut TcpStream) {
    let mut head = vec![client.read_u8().await.unwrap()];
    if head[0] == 5 {
        client.read_exact(&mut [0; 2]).await.unwrap();
        client.write_all(&[5, 0]).await.unwrap();
        client.read_exact(&mut [0; 10]).await.unwrap();
        client
            .write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])
            .await
            .unwrap();
        return;
    }
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"CONNECT 127.0.0.1:"));
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
}

#[tokio::test]
async fn reaches_a_server_through_its_proxy() {
    let bind = async || {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (listener.local_addr().unwrap(), listener)
    };
    // The kubeconfig names a listener that never answers. Only the proxy knows the real server.
    let ((named, _silent), (real, server), (proxy, gate)) =
        (bind().await, bind().await, bind().await);
    tokio::spawn(axum::serve(server, axum::Router::new().fallback(async || "hello")).into_future());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = gate.accept().await {
            tokio::spawn(async move {
                accept_handshake(&mut client).await;
                let mut server = TcpStream::connect(real).await.unwrap();
                _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    for scheme in ["http", "socks5"] {
        let cluster = format!("{{server: 'http://{named}', proxy-url: '{scheme}://{proxy}'}}");
        let text = format!(
            "clusters: [{{name: a, cluster: {cluster}}}]\n\
             contexts: [{{name: a, context: {{cluster: a}}}}]\ncurrent-context: a\n"
        );
        std::fs::write(&file, text).unwrap();
        let access = Kubeconfig {
            file: Some(file.clone()),
            context: None,
        };
        let objects = ApiObjects::new(access.client().await.unwrap(), 10_000);
        let log = ContainerLog {
            namespace: "shop".into(),
            pod: "cart".into(),
            container: "app".into(),
            previous: false,
            restarts: 0,
        };
        assert_eq!(objects.last_log_lines(&log, 1).await.unwrap(), ["hello"]);
    }
}
