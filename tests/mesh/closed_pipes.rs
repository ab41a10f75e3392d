//! Only a closed output ends a command.

use picket_test_kit::{Run as _, picket};
use std::process::Stdio;

#[test]
fn closed_output_ends_a_command_quietly() {
    for line in ["openapi", "completion bash"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        assert_eq!(picket(line).stdout(writer).exits(141, "").stderr, "");
    }
}

#[test]
fn closed_connection_does_not_end_a_command() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", server.local_addr().unwrap());
    let mut command = picket(&format!("savings --prometheus {url}"));
    let child = command.stderr(Stdio::piped()).spawn().unwrap();
    let connection = server.accept().unwrap();
    // The kernel sends this signal for a write to a connection that the other side has closed.
    let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
    nix::sys::signal::kill(pid, nix::sys::signal::SIGPIPE).unwrap();
    drop((connection, server));
    let out = child.wait_with_output().unwrap();
    assert_eq!(out.status.code(), Some(1), "{out:?}");
}
