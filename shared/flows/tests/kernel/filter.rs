//! Which sockets the probe sees, and when it refuses to start.

use crate::collect;
use crate::network::{Host, Node};
use picket_flows::Filter;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};

#[test]
#[ignore = "needs root, iproute2"]
fn follows_a_folder_as_pods_come_and_go() {
    let node = Node::new();
    let folder = tempfile::tempdir().unwrap();
    let (file, unmounted) = (folder.path().join("pod"), folder.path().join("unmounted"));
    fs::write(&unmounted, "").unwrap();
    let mut probe = node.probe(&[folder.path().to_owned()]);
    let listener = node.0.listen("0.0.0.0:80");
    let pod = node.pod(1);
    pod.connect("10.0.0.100:80", &listener).close();
    let report = probe.collect().unwrap();
    assert_eq!(
        (report.flows.len(), report.other_files),
        (0, vec![unmounted])
    );

    symlink(pod.path(), &file).unwrap();
    let mut first = pod.connect("10.0.0.100:80", &listener);
    first.exchange(5, 6);
    probe.watch().unwrap();
    first.close();
    let flow = "10.0.0.1 > 10.0.0.100:80 Client opened=1 request=5 response=6";
    assert_eq!(collect(&mut probe), [flow]);

    fs::remove_file(&file).unwrap();
    probe.watch().unwrap();
    pod.connect("10.0.0.100:80", &listener).close();
    assert_eq!(collect(&mut probe), [""; 0]);
}

/// The kernel gives a new namespace the lowest free inode.
#[test]
#[ignore = "needs root, iproute2"]
fn keeps_a_namespace_and_so_its_inode_while_it_is_in_the_filter() {
    let node = Node::new();
    let pod = Host::new();
    let name = fs::read_link(pod.path()).unwrap();
    let holders = || {
        let files = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let targets = files.filter_map(|file| fs::read_link(file.path()).ok());
        targets.filter(|target| *target == name).count()
    };
    let _probe = node.probe(&[pod.path()]);
    drop(pod);
    assert_eq!(holders(), 1);
}

/// A cgroup below this process's own.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create(path: PathBuf) -> Self {
        fs::create_dir(&path).unwrap();
        Self(path)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        _ = fs::remove_dir(&self.0);
    }
}

fn own_cgroup() -> PathBuf {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let mount = mounts.lines().find(|line| line.contains(" cgroup2 "));
    let root = mount.expect("this test needs cgroup v2").split(' ').nth(1);
    let own = fs::read_to_string("/proc/self/cgroup").unwrap();
    let own = own.lines().find_map(|line| line.strip_prefix("0::/"));
    PathBuf::from(root.unwrap()).join(own.unwrap())
}

#[test]
#[ignore = "needs root, iproute2"]
fn sees_only_the_sockets_in_a_cgroup_and_below_it() {
    let node = Node::new();
    let pod = node.pod(1);
    let outer = Cgroup::create(own_cgroup().join(format!("picket-flows-{}", std::process::id())));
    let inner = Cgroup::create(outer.0.join("container"));
    let listener = node.0.listen("0.0.0.0:80");
    let script = "echo $$ > $0/cgroup.procs; exec 3<>/dev/tcp/10.0.0.100/80; echo; read; \
                  exec 4<>/dev/tcp/10.0.0.100/80; echo; read";
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]).arg(&inner.0);
    shell.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut shell = pod.run(|| shell.spawn().unwrap());
    let mut connected = BufReader::new(shell.stdout.take().unwrap()).lines();
    connected.next().unwrap().unwrap();
    let filter = Filter {
        cgroups: vec![outer.0.clone()],
        ..Filter::default()
    };
    let mut probe = node.start(filter).unwrap();
    writeln!(shell.stdin.as_ref().unwrap()).unwrap();
    connected.next().unwrap().unwrap();
    let _outside = pod.connect("10.0.0.100:80", &listener);
    let flows = collect(&mut probe);
    shell.wait().unwrap();
    assert_eq!(flows, ["10.0.0.1 > 10.0.0.100:80 Client opened=1 open=2"]);
}

#[test]
#[ignore = "needs root, iproute2"]
fn refuses_a_filter_that_can_never_match() {
    let node = Node::new();
    let folder = tempfile::tempdir().unwrap();
    let (file, missing) = (folder.path().join("file"), folder.path().join("missing"));
    fs::write(&file, "").unwrap();
    for (namespaces, cgroups, expected) in [
        (vec![missing], vec![], "missing: No such file"),
        (vec![file], vec![], "file: not a network namespace"),
        (
            vec!["/proc/self/ns/uts".into()],
            vec![],
            "uts: not a network namespace",
        ),
        (
            vec![],
            vec![folder.path().into()],
            "not a folder of cgroup v2",
        ),
    ] {
        let started = node.start(Filter {
            namespaces,
            cgroups,
        });
        let message = started.err().unwrap().to_string();
        assert!(message.contains(expected), "{message}");
    }
}
