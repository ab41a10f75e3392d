//! Writes the results into a Markdown page, with the machine and the revision.

use super::IngestOptions;
use super::report::{Report, whole};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const BEGIN: &str = "<!-- begin: picket bench ingest -->\n";
const END: &str = "<!-- end: picket bench ingest -->";
/// The plot, as seen from the page.
const PLOT: &str = "../images/ingest.svg";

pub struct Page {
    path: PathBuf,
    /// The revision at the start of the run.
    revision: String,
}

impl Page {
    /// Checks that the page has a place for the results.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let named = || format!("--write {}", path.display());
        let path = path.canonicalize().with_context(named)?;
        replace_results(&std::fs::read_to_string(&path)?, "").with_context(named)?;
        let mut git = Command::new("git");
        git.current_dir(path.with_file_name("")).args([
            "describe",
            "--always",
            "--dirty",
            "--exclude=*",
        ]);
        let revision = first_line(&mut git).unwrap_or_else(|| "unknown".to_owned());
        Ok(Self { path, revision })
    }

    pub fn write(
        &self,
        report: &Report,
        options: &IngestOptions,
        program: &Path,
    ) -> anyhow::Result<()> {
        let folder = program.parent().and_then(Path::file_name);
        let folder = folder.unwrap_or_default().to_string_lossy();
        let results = format!(
            "Machine: {}. Profile: {}. Revision: {}. Prometheus {}, NATS {}.\n\
             Interval: {} s. Items per request: {}. Measured for {} s. Coordinator nodes: {}.\n\n\
             {}\n![CPU time per item, by stage]({PLOT})\n",
            describe_machine(),
            options.profile.as_deref().unwrap_or(&folder),
            self.revision,
            version_of(&["prometheus"]),
            version_of(&["nats-server", "/usr/sbin/nats-server"]),
            options.interval_s,
            whole(options.request_items.into()),
            options.seconds,
            options.coordinators,
            report.to_markdown()
        );
        let page = replace_results(&std::fs::read_to_string(&self.path)?, &results)?;
        let plot = self.path.with_file_name(PLOT);
        std::fs::create_dir_all(plot.with_file_name(""))?;
        for (path, text) in [(&self.path, page), (&plot, super::plot::draw(report))] {
            std::fs::write(path, text)
                .with_context(|| format!("{}: cannot be written", path.display()))?;
        }
        Ok(())
    }
}

fn replace_results(page: &str, results: &str) -> anyhow::Result<String> {
    let missing = || format!("the page needs the lines `{}` and `{END}`", BEGIN.trim());
    let (before, rest) = page.split_once(BEGIN).with_context(missing)?;
    let (_, after) = rest.split_once(END).with_context(missing)?;
    Ok([before, BEGIN, results, END, after].concat())
}

/// Returns the first line that a command prints, on either output.
fn first_line(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|one| one.status.success())?;
    let text = String::from_utf8([output.stdout, output.stderr].concat()).ok()?;
    text.lines().next().map(str::to_owned)
}

/// Returns the version of the first of these programs that exists.
fn version_of(programs: &[&str]) -> String {
    let mut programs = programs.iter();
    let line = programs.find_map(|name| first_line(Command::new(name).arg("--version")));
    let line = line.unwrap_or_default();
    let version = line.split(' ').find(|word| word.contains('.'));
    let version = version.unwrap_or("unknown");
    version.trim_start_matches('v').to_owned()
}

fn describe_machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |path: &str, name: &str| {
        let text = read(path);
        let line = text.lines().find(|line| line.starts_with(name))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let memory = field("/proc/meminfo", "MemTotal").unwrap_or_default();
    let memory_kib: u64 = memory.trim_end_matches(" kB").parse().unwrap_or_default();
    format!(
        "{}, {} cores, {} GB, Linux {}",
        field("/proc/cpuinfo", "model name").unwrap_or_else(|| "unknown processor".to_owned()),
        std::thread::available_parallelism().map_or(0, usize::from),
        memory_kib.div_ceil(1 << 20),
        read("/proc/sys/kernel/osrelease").trim()
    )
}
