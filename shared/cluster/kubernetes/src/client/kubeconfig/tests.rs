use super::*;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

fn at(file: &Path) -> Kubeconfig {
    Kubeconfig {
        file: Some(file.to_owned()),
        context: None,
    }
}

#[test]
fn unknown_context_error_lists_available_contexts() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let contexts = "apiVersion: v1\nkind: Config\nclusters: []\nusers: []\ncontexts:\n- name: staging\n  context: {cluster: a, user: a}\n";
    std::fs::write(&file, contexts).unwrap();
    let named = |context: Option<&str>| {
        Kubeconfig {
            file: Some(file.clone()),
            context: context.map(Into::into),
        }
        .context_name()
    };
    assert_eq!(named(Some("staging")).unwrap(), "staging");
    for wanted in [None, Some("production")] {
        let error = named(wanted).unwrap_err().to_string();
        assert!(error.contains("staging"), "{error}");
    }
    let contexts = "apiVersion: v1\nkind: Config\nclusters:\n- name: a\n  cluster: {server: 'https://a:6443', certificate-authority: ca.pem}\nusers:\n\
        - name: me\n  user: {token: mine}\ncontexts:\n- name: staging\n  context: {cluster: a, user: me}\ncurrent-context: staging\n";
    std::fs::write(&file, contexts).unwrap();
    let other = at(&file)
        .with_token_file(Path::new("/t/observer.token"))
        .unwrap();
    assert!(
        other.contains("/t/observer.token") && !other.contains("mine"),
        "{other}"
    );
    std::fs::write(&file, &other).unwrap();
    assert_eq!(named(None).unwrap(), "staging");
    let missing = at(&folder.path().join("none")).context_name();
    assert!(matches!(missing, Err(ClientError::Kubeconfig { .. })));
}

#[test]
fn missing_files_in_the_list_are_skipped() {
    let folder = tempfile::tempdir().unwrap();
    let files = ["none", "first", "second"].map(|name| folder.path().join(name));
    std::fs::write(&files[1], "current-context: ''\n").unwrap();
    std::fs::write(&files[2], "current-context: staging\n").unwrap();
    let merge = |files| Entries::of_list(&std::env::join_paths(files).unwrap());
    assert_eq!(
        merge(&files[..]).unwrap().current_context.unwrap(),
        "staging"
    );
    let error = merge(&files[..1]).unwrap_err();
    assert!(
        error.contains("$KUBECONFIG") && error.contains("none"),
        "{error}"
    );
}

#[test]
fn kubeconfig_error_names_line_and_omits_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    for (text, why) in [
        ("users:\n- name: me\n  user:\n\t  token: hush\n", "line 4"),
        (
            "apiVersion:\u{a0}v1\nusers:\n- name: me\n  user: {token: hush}\n",
            "line 1 has a non-breaking space",
        ),
        ("", "it has no context"),
        (&" ".repeat(17 << 20), "16 MiB"),
    ] {
        std::fs::write(&file, text).unwrap();
        let error = at(&file).context_name().unwrap_err().to_string();
        assert!(
            error.contains(why)
                && error.contains(&*file.display().to_string())
                && !error.contains("hush"),
            "{error}"
        );
    }
}

async fn ask(file: &Path) -> Result<String, String> {
    let client = at(file).client().await.map_err(|error| error.to_string())?;
    let request = axum::http::Request::get("/version").body(Vec::new());
    let answer = client.request_text(request.unwrap()).await;
    answer.map_err(|error| format!("{error:?}"))
}

fn file_with(cluster: &str, user: &str) -> String {
    format!(
        "clusters:\n- name: a\n  cluster: {{{cluster}}}\nusers:\n- name: a\n  user: {{{user}}}\n\
         contexts:\n- name: a\n  context: {{cluster: a, user: a}}\ncurrent-context: a\n"
    )
}

#[tokio::test]
async fn sends_the_credentials_of_a_file_however_it_was_saved() {
    picket_tls::install();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let echo = async |headers: axum::http::HeaderMap| {
        let header = headers.get("authorization");
        header
            .map(|value| value.as_bytes().to_vec())
            .unwrap_or_default()
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(echo)).into_future());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    std::fs::write(folder.path().join("token"), "right\r\n").unwrap();
    let server = format!("server: 'http://{address}'");
    let plain = file_with(&server, "token: right");
    let plugin = r#"exec: {command: echo, env: null, args: ['{"status": {"token": "right"}}']}"#;
    let as_json: Value = serde_saphyr::from_str(&plain).unwrap();
    let texts = [
        format!("\u{feff}{}", plain.replace('\n', "\r\n")),
        format!("{as_json:#}").replace("  ", "\t"),
        format!("current-context: old\npreferences: null\n{plain}"),
        plain.replace(
            "contexts:\n",
            "contexts:\n- {name: b, context: {cluster: null}}\n",
        ),
        file_with(&format!("{server}, tls-server-name: ''"), "token: right"),
        plain.replace(": a", ": 5e73914"),
        file_with(&server, "tokenFile: token"),
        file_with(&server, "tokenFile: token, token: old"),
        file_with(&server, "tokenFile: missing, token: right"),
        file_with(&server, &format!("token: '', client-key: '', {plugin}")),
    ];
    let wide = format!("\u{feff}{plain}");
    let wide = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([wide]) {
        std::fs::write(&file, &bytes).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(ask(&file).await.as_deref(), Ok("Bearer right"), "{text}");
    }
    std::fs::write(&file, plain.replace("http://", "")).unwrap();
    assert_eq!(ask(&file).await.as_deref(), Ok(""));
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn accepts_the_certificates_and_keys_that_openssl_makes() {
    picket_tls::install();
    let folder = tempfile::tempdir().unwrap();
    let openssl = |arguments: &str| {
        let mut command = Command::new("openssl");
        command.args(arguments.split(' ')).current_dir(&folder);
        command
    };
    let run = |arguments: &str| {
        let output = openssl(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments}: {output:?}");
    };
    // The server's certificate is also the CA.
    for name in ["ca", "other"] {
        run(&format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca \
             -addext subjectAltName=DNS:kubernetes -keyout {name}.key -out {name}.crt"
        ));
    }
    for (name, generate) in [
        ("pkcs1", "genrsa -traditional"),
        ("sec1", "ecparam -name prime256v1 -genkey"),
        ("pkcs8", "genpkey -algorithm ed25519"),
        (
            "short",
            "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024",
        ),
        ("p521", "ecparam -name secp521r1 -genkey"),
    ] {
        run(&format!("{generate} -out {name}.key"));
        run(&format!(
            "req -new -key {name}.key -subj /CN=jane -out request"
        ));
        run(&format!(
            "x509 -req -in request -CA ca.crt -CAkey ca.key -out {name}.crt"
        ));
    }
    let serve = "s_server -accept 127.0.0.1:0 -cert ca.crt -key ca.key -CAfile ca.crt -Verify 1 \
                 -verify_return_error -auth_level 1 -cipher DEFAULT@SECLEVEL=1 -www";
    let mut command = openssl(serve);
    let mut server = Server(
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines();
    let address = lines.find_map(|line| Some(line.unwrap().strip_prefix("ACCEPT ")?.to_owned()));
    let address = address.unwrap();
    let file = folder.path().join("config");
    let ask_with = async |ca: &str, name: &str, user: &str| {
        let cluster = format!(
            "server: 'https://{address}', certificate-authority: {ca}, tls-server-name: {name}"
        );
        std::fs::write(&file, file_with(&cluster, user)).unwrap();
        ask(&file).await
    };
    let files = |name: &str| format!("client-certificate: {name}.crt, client-key: {name}.key");
    let text = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    let [certificate, key] = ["sec1.crt", "sec1.key"].map(|name| {
        let mut wrapped = BASE64_STANDARD.encode(text(name));
        wrapped.insert_str(76, "\\n");
        wrapped
    });
    let embedded = format!(r#"client-certificate-data: "{certificate}", client-key-data: "{key}""#);
    let status =
        json!({"clientCertificateData": text("sec1.crt"), "clientKeyData": text("sec1.key")});
    let answer = folder.path().join("answer");
    std::fs::write(&answer, json!({"status": status}).to_string()).unwrap();
    let plugin = format!("exec: {{command: cat, args: [{answer:?}]}}");
    for user in [
        files("pkcs1"),
        files("sec1"),
        files("pkcs8"),
        files("short"),
        files("p521"),
        embedded,
        plugin,
    ] {
        let page = ask_with("ca.crt", "kubernetes", &user).await.unwrap();
        assert!(page.contains("CN=jane"), "{user}");
    }
    let mixed = "client-certificate: sec1.crt, client-key: other.key".to_owned();
    for (ca, name, user, why) in [
        ("ca.crt", "elsewhere", files("sec1"), "NotValidForName"),
        (
            "other.crt",
            "kubernetes",
            files("sec1"),
            "InvalidCertificate",
        ),
        ("ca.crt", "kubernetes", mixed, "does not belong"),
    ] {
        let error = ask_with(ca, name, &user).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}
