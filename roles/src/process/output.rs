//! Ends a command quietly when nobody reads its output any more, as in `picket incident ls | head -1`.
//!
//! SIGPIPE stays ignored, because it would also end the process when a server or a child process
//! closes its connection.

use std::io::{self, ErrorKind, Write};

/// What a shell reports for a program that SIGPIPE has ended. It must not be 0, or a cut-off
/// `picket scan --fail-on` would pass.
const CLOSED_OUTPUT_STATUS: i32 = 141;

/// The standard output. A write ends the process if the reader has gone.
pub struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().write(bytes).inspect_err(exit_if_closed)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush().inspect_err(exit_if_closed)
    }
}

fn exit_if_closed(error: &io::Error) {
    if error.kind() == ErrorKind::BrokenPipe {
        std::process::exit(CLOSED_OUTPUT_STATUS);
    }
}

/// Makes `println!` and `eprintln!` behave like [`Output`]. They panic with only a text, so another
/// write finds out why they failed.
pub(super) fn exit_quietly_when_closed() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to stdout") {
            _ = writeln!(Output).and_then(|()| Output.flush());
        } else if message.starts_with("failed printing to stderr") {
            _ = writeln!(io::stderr()).inspect_err(exit_if_closed);
        }
        report(panic);
    }));
}
