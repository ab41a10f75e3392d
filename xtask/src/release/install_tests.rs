//! Runs `install.sh` against a server on loopback.

use super::*;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

const PROGRAMS: [&str; 2] = ["picket", "picket-lab"];
const EARLIER: &str = "an earlier picket";

/// A release whose programs print their target, and a home folder with an earlier installation.
struct Scene(tempfile::TempDir);

impl Scene {
    fn new() -> Self {
        let scene = Self(tempfile::tempdir().unwrap());
        for folder in ["release", "contents", "tools", "tmp", "my home/.local/bin"] {
            fs::create_dir_all(scene.path(folder)).unwrap();
        }
        for name in PROGRAMS {
            fs::write(scene.path("my home/.local/bin").join(name), EARLIER).unwrap();
        }
        scene.write_script("contents/picket-lab", "true");
        for target in TARGETS {
            scene.publish(target, &format!("echo picket for {target}"));
        }
        scene.pretend("Linux", "x86_64");
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write_script(&self, name: &str, line: &str) {
        // A child writes it: a file that this process holds open while another test forks cannot run.
        let mut write = Command::new("sh");
        write.args([
            "-c",
            r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod 755 "$0""#,
        ]);
        succeed(write.arg(self.path(name)).arg(line)).unwrap();
    }

    fn publish(&self, target: &str, program: &str) {
        self.write_script("contents/picket", program);
        let name = format!("picket-{VERSION}-{target}");
        write_archive(&self.path("contents"), &name, &self.path("release")).unwrap();
        write_sums(&self.path("release")).unwrap();
    }

    fn pretend(&self, system: &str, machine: &str) {
        let line = format!("[ \"$1\" = -s ] && echo {system} || echo {machine}");
        self.write_script("tools/uname", &line);
    }

    /// Returns the server's address. `damage` changes an archive after its length was announced.
    fn serve(&self, damage: fn(&mut Vec<u8>)) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let folder = self.path("release");
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let name = &head[0].split(' ').nth(1).unwrap()[1..];
                let (status, mut body) = match fs::read(folder.join(name)) {
                    Ok(body) => ("200 OK", body),
                    Err(_) => ("404 Not Found", Vec::new()),
                };
                let head = format!(
                    "HTTP/1.0 {status}\r\nContent-Length: {}\r\n\r\n",
                    body.len()
                );
                if name.ends_with(".tar.gz") {
                    damage(&mut body);
                }
                _ = stream.write_all(&[head.as_bytes(), &body].concat());
            }
        });
        address
    }

    /// Returns what the script printed: its output if it succeeded, and else its errors.
    fn install(&self, default_url: &str, options: &[&str]) -> Result<String> {
        write_install_script(default_url, self.0.path()).unwrap();
        let path = format!(
            "{}:{}",
            self.path("tools").display(),
            std::env::var("PATH").unwrap()
        );
        let mut script = Command::new("sh");
        script
            .env_clear()
            .env("PATH", path)
            .env("HOME", self.path("my home"));
        script
            .env("TMPDIR", self.path("tmp"))
            .current_dir(self.0.path());
        let result = stdout_of(script.arg("install.sh").args(options));
        let count = |folder| fs::read_dir(self.path(folder)).unwrap().count();
        assert_eq!(
            (count("tmp"), count("my home/.local/bin")),
            (0, PROGRAMS.len()),
            "files were left"
        );
        result
    }

    fn assert_refused(&self, options: &[&str], reason: &str) {
        let error = self.install("", options).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        for name in PROGRAMS {
            let installed = fs::read_to_string(self.path("my home/.local/bin").join(name));
            assert_eq!(installed.unwrap(), EARLIER);
        }
    }
}

#[test]
fn installs_the_archive_for_the_machine_and_explains_the_path() {
    let scene = Scene::new();
    let (address, folder) = (scene.serve(|_| ()), scene.path("my home/.local/bin"));
    let machines = [
        ("Linux", "x86_64"),
        ("Linux", "aarch64"),
        ("Darwin", "x86_64"),
        ("Darwin", "arm64"),
    ];
    for ((system, machine), target) in machines.into_iter().zip(TARGETS) {
        scene.pretend(system, machine);
        let said = scene.install("", &["--base-url", &address]).unwrap();
        assert!(
            said.contains(&format!("export PATH=\"{}:$PATH\"", folder.display())),
            "{said}"
        );
        let printed = stdout_of(&mut Command::new(folder.join("picket"))).unwrap();
        assert_eq!(printed.trim(), format!("picket for {target}"));
    }
}

#[test]
fn a_released_copy_knows_its_address() {
    let scene = Scene::new();
    let address = scene.serve(|_| ()) + "/";
    scene.install(&address, &["--dir", "new/bin"]).unwrap();
    for name in PROGRAMS {
        assert!(scene.path("new/bin").join(name).is_file(), "{name}");
    }
}

#[test]
fn a_wrong_sum_installs_nothing() {
    let scene = Scene::new();
    // This byte is a time in gzip's header, so only the sum can tell.
    let address = scene.serve(|archive| archive[4] ^= 1);
    scene.assert_refused(&["--base-url", &address], "checksum");
}

#[test]
fn a_broken_download_installs_nothing() {
    let scene = Scene::new();
    let address = scene.serve(|archive| archive.truncate(archive.len() / 2));
    scene.assert_refused(&["--base-url", &address], "cannot download");
    scene.assert_refused(
        &["--base-url", &format!("{address}/other")],
        "cannot download",
    );
}

#[test]
fn a_program_that_does_not_start_installs_nothing() {
    let scene = Scene::new();
    scene.publish(TARGETS[0], "exit 1");
    scene.assert_refused(&["--base-url", &scene.serve(|_| ())], "does not start");
}

#[test]
fn says_what_is_missing() {
    let scene = Scene::new();
    let options = ["--base-url", &scene.serve(|_| ())];
    scene.assert_refused(&[], "Give its address");
    fs::write(scene.path("release/SHA256SUMS"), "<html>").unwrap();
    scene.assert_refused(&options, "lists no archive");
    scene.pretend("Linux", "riscv64");
    scene.assert_refused(&options, "processor riscv64");
}
