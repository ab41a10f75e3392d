//! Network namespaces for one test: a node, and pods that are routed through it.

use nix::sched::{CloneFlags, setns, unshare};
use picket_flows::{Filter, Probe, Program};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(30);

/// A namespace without a name, so that it ends with this process.
pub struct Host(File);

impl Host {
    pub fn new() -> Self {
        let create = || {
            unshare(CloneFlags::CLONE_NEWNET).expect("these tests need root");
            File::open("/proc/thread-self/ns/net").unwrap()
        };
        let host = Self(std::thread::spawn(create).join().unwrap());
        host.ip("link set lo up");
        host
    }

    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()).into()
    }

    /// Runs `work` in this namespace, on a thread with this name.
    pub fn run_as<T: Send>(&self, name: &str, work: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            let builder = std::thread::Builder::new().name(name.to_owned());
            let thread = builder.spawn_scoped(scope, || {
                setns(&self.0, CloneFlags::CLONE_NEWNET).unwrap();
                work()
            });
            thread.unwrap().join().unwrap()
        })
    }

    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.run_as("test", work)
    }

    pub fn ip(&self, arguments: &str) {
        let status = self.run(|| Command::new("ip").args(arguments.split(' ')).status());
        assert!(status.unwrap().success(), "ip {arguments}");
    }

    pub fn listen(&self, address: &str) -> TcpListener {
        self.run(|| TcpListener::bind(address).unwrap())
    }

    pub fn connect(&self, address: &str, listener: &TcpListener) -> Connection {
        self.run(|| Connection::open(address, listener))
    }
}

/// The node is 10.0.0.100. Pod N is 10.0.0.N and fd00::N.
pub struct Node(pub Host);

impl Node {
    pub fn new() -> Self {
        let node = Host::new();
        node.ip("link add hub address 02:00:00:00:00:64 type bridge");
        node.ip("addr add 10.0.0.100/24 dev hub");
        node.ip("link set hub up");
        Self(node)
    }

    pub fn pod(&self, number: u8) -> Host {
        let pod = Host::new();
        let peer = format!("peer name eth0 netns {}", pod.path().display());
        self.0.ip(&format!("link add pod{number} type veth {peer}"));
        self.0.ip(&format!("link set pod{number} master hub up"));
        pod.ip(&format!("addr add 10.0.0.{number}/24 dev eth0"));
        pod.ip(&format!("addr add fd00::{number}/64 dev eth0 nodad"));
        pod.ip("link set eth0 up");
        pod
    }

    pub fn start(&self, filter: Filter) -> Result<Probe, picket_flows::Error> {
        assert!(!filter.is_empty(), "a test sees only its own hosts");
        self.0.run(|| Probe::start(Program::load()?, filter))
    }

    pub fn probe(&self, namespaces: &[PathBuf]) -> Probe {
        let filter = Filter {
            namespaces: namespaces.to_vec(),
            ..Filter::default()
        };
        self.start(filter).unwrap()
    }
}

pub struct Connection {
    pub client: TcpStream,
    pub server: TcpStream,
}

impl Connection {
    pub fn open(address: &str, listener: &TcpListener) -> Self {
        let address: SocketAddr = address.parse().unwrap();
        let client = TcpStream::connect_timeout(&address, DEADLINE).unwrap();
        let server = listener.accept().unwrap().0;
        for end in [&client, &server] {
            end.set_read_timeout(Some(DEADLINE)).unwrap();
        }
        Self { client, server }
    }

    pub fn exchange(&mut self, request_bytes: usize, response_bytes: usize) -> &mut Self {
        let (mut request, mut response) = (vec![0; request_bytes], vec![0; response_bytes]);
        self.client.write_all(&request).unwrap();
        self.server.read_exact(&mut request).unwrap();
        self.server.write_all(&response).unwrap();
        self.client.read_exact(&mut response).unwrap();
        self
    }

    /// Returns when each side has received the other's FIN.
    pub fn close(&mut self) {
        self.client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(self.server.read(&mut [0]).unwrap(), 0);
        self.server.shutdown(Shutdown::Write).unwrap();
        assert_eq!(self.client.read(&mut [0]).unwrap(), 0);
    }
}
