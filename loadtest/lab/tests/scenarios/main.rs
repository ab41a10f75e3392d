//! Runs the whole pipeline on simulated clusters. Only the failpoints need real time.

mod actions;
mod conflict;
mod denial;
mod earn;
mod emitter;
mod failpoints;
mod large_cluster;
mod paging;
mod recordings;
mod restore;
mod rollback;
#[path = "../../../../tests/mesh/run.rs"]
#[expect(dead_code, reason = "the tests of the product use the rest")]
mod run;
mod targets;
mod week;
mod world;
mod zero;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
