//! Runs the whole pipeline on simulated clusters and virtual time.

mod actions;
mod conflict;
mod denial;
mod earn;
mod emitter;
mod large_cluster;
mod paging;
mod recordings;
mod rollback;
mod targets;
mod week;
mod world;
mod zero;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
