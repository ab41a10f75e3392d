//! The `picket` binary.

/// The system allocator takes a seventh of a busy coordinator's CPU time and retains freed memory.
/// Huge pages would retain even more.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    picket::cli::main()
}
