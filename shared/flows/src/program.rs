//! Loads the eBPF program, and gives typed access to its maps.

use crate::layout::{self, Flow, RawFlow, RawTotals, Setting, Sweep, Totals};
use crate::{Error, root_cause};
use aya::maps::{Array, ArrayOfMaps, HashMap, Map, MapData, MapError};
use aya::programs::{BtfTracePoint, Iter, ProgramError};
use aya::{Btf, Ebpf, EbpfError, EbpfLoader};
use std::collections::BTreeMap;
use std::time::Duration;

/// `cargo xtask probe` builds the object. It is committed, so that Picket builds without clang.
static OBJECT: &[u8] = aya::include_bytes_aligned!("../bpf/probe.o");
const CAP_SYS_ADMIN: u32 = 21;
/// The flows of one interval: 150 for each of a node's 110 pods, in about 4 MB of kernel memory.
const FLOWS_MAX: u32 = 16_384;

type Table = HashMap<MapData, RawFlow, RawTotals>;

/// The eBPF program in the kernel. It sees nothing until a [`crate::Probe`] starts it.
pub struct Program {
    ebpf: Ebpf,
    settings: Array<MapData, u64>,
    pub(crate) namespaces: HashMap<MapData, u64, u8>,
    pub(crate) cgroups: HashMap<MapData, u64, u8>,
    interval: ArrayOfMaps<MapData, Table>,
    table: Option<Table>,
}

impl Program {
    /// # Errors
    /// Returns an error that names what this process or this kernel lacks.
    pub fn load() -> Result<Self, Error> {
        if lacks_capability() {
            return Err(Error::NoCapability);
        }
        let btf = Btf::from_sys_fs().map_err(|error| Error::NoBtf(root_cause(&error)))?;
        let mut program =
            Self::load_with(&btf).map_err(|error| Error::Refused(root_cause(&error)))?;
        program.end_interval()?;
        Ok(program)
    }

    fn load_with(btf: &Btf) -> Result<Self, EbpfError> {
        let mut ebpf = EbpfLoader::new().btf(btf).load(OBJECT)?;
        find::<BtfTracePoint>(&mut ebpf, "on_state")?.load("inet_sock_set_state", btf)?;
        find::<Iter>(&mut ebpf, "sweep")?.load("tcp", btf)?;
        Ok(Self {
            settings: take_map(&mut ebpf, "settings")?,
            namespaces: take_map(&mut ebpf, "namespaces")?,
            cgroups: take_map(&mut ebpf, "cgroups")?,
            interval: take_map(&mut ebpf, "interval")?,
            table: None,
            ebpf,
        })
    }

    pub(crate) fn set(&mut self, setting: Setting, value: u64) -> Result<(), Error> {
        let set = self.settings.set(setting as u32, &value, 0);
        set.map_err(Error::failed("configure the eBPF program"))
    }

    /// Returns how many events have found no room since the start.
    pub(crate) fn dropped(&self) -> Result<u64, Error> {
        let dropped = self.settings.get(&(Setting::Dropped as u32), 0);
        dropped.map_err(Error::failed("read the eBPF program's counters"))
    }

    pub(crate) fn attach(&mut self) -> Result<(), Error> {
        let attached = find(&mut self.ebpf, "on_state").and_then(BtfTracePoint::attach);
        attached.map_err(|error| Error::Refused(root_cause(&error)))?;
        Ok(())
    }

    /// Visits the sockets in the network namespace of the calling thread.
    pub(crate) fn sweep(&mut self, kind: Sweep) -> Result<(), Error> {
        const STEP: &str = "list the sockets of a network namespace";
        self.set(Setting::Sweep, kind as u64)?;
        let opened = find::<Iter>(&mut self.ebpf, "sweep").and_then(|program| {
            let link = program.attach()?;
            program.take_link(link)
        });
        let link = opened.map_err(Error::failed(STEP))?;
        let mut file = link.into_file().map_err(Error::failed(STEP))?;
        loop {
            // The program writes nothing, so the kernel pauses after each million sockets.
            match std::io::Read::read(&mut file, &mut [0]) {
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                read => return read.map(drop).map_err(Error::failed(STEP)),
            }
        }
    }

    /// Gives the program an empty table, and returns the contents of the previous one.
    pub(crate) fn end_interval(&mut self) -> Result<BTreeMap<Flow, Totals>, Error> {
        let failed = Error::failed::<MapError>("exchange the table of connections");
        let empty = Table::create(FLOWS_MAX, 0).map_err(&failed)?;
        self.interval.set(0, &empty, 0).map_err(&failed)?;
        let previous = self.table.replace(empty);
        let rows = previous.iter().flat_map(Table::iter);
        rows.map(|row| row.map(|(flow, totals)| layout::decode(&flow, totals)))
            .collect::<Result<_, _>>()
            .map_err(failed)
    }

    /// Returns the time spent on events, which the kernel counts only while its statistics are on.
    /// Sweeps are not included, because they count as CPU time of this process.
    ///
    /// # Errors
    /// Returns the kernel's error.
    pub fn event_time(&mut self) -> Result<Duration, Error> {
        let program = find::<BtfTracePoint>(&mut self.ebpf, "on_state");
        let time = program.and_then(|program| Ok(program.info()?.run_time()));
        time.map_err(Error::failed("read the eBPF program's statistics"))
    }
}

fn find<'a, P>(ebpf: &'a mut Ebpf, name: &str) -> Result<&'a mut P, ProgramError>
where
    &'a mut P: TryFrom<&'a mut aya::programs::Program, Error = ProgramError>,
{
    let missing = || ProgramError::InvalidName { name: name.into() };
    ebpf.program_mut(name).ok_or_else(missing)?.try_into()
}

fn take_map<M: TryFrom<Map, Error = MapError>>(ebpf: &mut Ebpf, name: &str) -> Result<M, MapError> {
    let missing = || MapError::InvalidName { name: name.into() };
    ebpf.take_map(name).ok_or_else(missing)?.try_into()
}

/// Returns false if in doubt, because the kernel has the last word.
fn lacks_capability() -> bool {
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << CAP_SYS_ADMIN) == 0)
}
