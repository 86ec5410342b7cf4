//! A process of the control plane, which a test can pause, resume, kill and restart.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Once;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Components that exit when their memory is inconsistent: kube-scheduler sometimes does when the API server
/// disappears during a binding (`Scheduler cache is corrupted`, updatePod in
/// pkg/scheduler/backend/cache/cache.go).
const SUPERVISED_COMPONENTS: [&str; 2] = ["kube-scheduler", "kube-controller-manager"];

/// From now on, restarts components that exit, as the kubelet of a control plane does.
pub(crate) fn supervise() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let mut components = SUPERVISED_COMPONENTS.map(Component::find);
        std::thread::spawn(move || {
            loop {
                for component in &mut components {
                    if component.has_exited() {
                        eprintln!("{} has exited and is restarted", component.name);
                        component.start();
                    }
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        });
    });
}

/// A process such as `etcd`, identified by the name of its pid file.
#[derive(Debug)]
pub(crate) struct Component {
    name: &'static str,
    pid_file: PathBuf,
    pid: String,
    invocation: Invocation,
    /// The process that replaced the first one.
    restarted: Option<Child>,
}

/// The program, arguments and environment of a process.
#[derive(Debug)]
struct Invocation {
    program: PathBuf,
    arguments: Vec<String>,
    environment: Vec<String>,
    directory: PathBuf,
}

impl Invocation {
    fn from_process(proc: &Path) -> Self {
        let read_list = |file: &str| -> Vec<String> {
            let content = std::fs::read(proc.join(file)).expect("the process is running");
            let words = content.split(|byte| *byte == 0).filter(|word| !word.is_empty());
            words.map(|word| String::from_utf8_lossy(word).into_owned()).collect()
        };
        Self {
            program: std::fs::read_link(proc.join("exe")).expect("the process is running"),
            arguments: read_list("cmdline").split_off(1),
            environment: read_list("environ"),
            directory: std::fs::read_link(proc.join("cwd")).expect("the process is running"),
        }
    }
}

impl Component {
    pub(crate) fn find(name: &'static str) -> Self {
        Self::from_pid_file(name, kwok_directory("pids").join(format!("{name}.pid")))
    }

    /// The simulated kubelet, which works together with kwok.
    pub(crate) fn kubelet() -> Self {
        Self::from_pid_file("kubelet", cluster_directory().join("kubelet.pid"))
    }

    fn from_pid_file(name: &'static str, pid_file: PathBuf) -> Self {
        let pid = std::fs::read_to_string(&pid_file).unwrap_or_else(|error| panic!("{}: {error}", pid_file.display()));
        let pid = pid.trim().to_owned();
        Self {
            name,
            pid_file,
            invocation: Invocation::from_process(&proc_directory(&pid)),
            pid,
            restarted: None,
        }
    }

    pub(crate) fn pause(&self) {
        self.signal("-STOP");
    }

    pub(crate) fn resume(&self) {
        self.signal("-CONT");
    }

    /// Kills the process and restarts it with the same arguments.
    pub(crate) fn kill_and_restart(&mut self) {
        self.kill();
        self.start();
    }

    /// Kills the process and waits until it has exited.
    pub(crate) fn kill(&mut self) {
        self.signal("-KILL");
        while !self.has_exited() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// The value of an argument such as `--data-dir=`.
    pub(crate) fn argument(&self, name: &str) -> Option<&str> {
        let mut arguments = self.invocation.arguments.iter();
        arguments.find_map(|argument| argument.strip_prefix(name))
    }

    /// Whether the process has exited: it was already reaped, or only its first thread is left and has closed its files
    /// and sockets.
    fn has_exited(&mut self) -> bool {
        if let Some(child) = &mut self.restarted {
            return child.try_wait().expect("the exit status of the child").is_some();
        }
        let proc = proc_directory(&self.pid);
        let threads = std::fs::read_dir(proc.join("task")).map_or(0, Iterator::count);
        let status = std::fs::read_to_string(proc.join("status")).unwrap_or_default();
        threads <= 1 && (status.is_empty() || status.contains("State:\tZ"))
    }

    /// Starts the process with its previous arguments.
    pub(crate) fn start(&mut self) {
        let log = kwok_directory("logs").join(format!("{}-anew.log", self.name));
        let log = File::create(log).expect("the component's log");

        let mut command = Command::new(&self.invocation.program);
        let environment = self.invocation.environment.iter();
        command
            .args(&self.invocation.arguments)
            .env_clear()
            .envs(environment.filter_map(|pair| pair.split_once('=')))
            .current_dir(&self.invocation.directory)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            // Signals to the tests must not reach the component.
            .process_group(0);
        let child = command.spawn().expect("the component starts");

        self.pid = child.id().to_string();
        // Other programs find the process by its pid file.
        std::fs::write(&self.pid_file, &self.pid).expect("the pid file");
        self.restarted = Some(child);
    }

    fn signal(&self, signal: &str) {
        let sent = Command::new("kill").args([signal, &self.pid]).status().expect("kill");
        assert!(sent.success(), "cannot send {signal} to {}", self.name);
    }
}

impl Drop for Component {
    /// Resumes a paused process, so that a failed test does not block the next one.
    fn drop(&mut self) {
        let _ = Command::new("kill").args(["-CONT", &self.pid]).status();
    }
}

fn proc_directory(pid: &str) -> PathBuf {
    Path::new("/proc").join(pid)
}

fn kwok_directory(name: &str) -> PathBuf {
    cluster_directory().join("kwok/clusters/test").join(name)
}

fn cluster_directory() -> PathBuf {
    PathBuf::from(std::env::var_os("STELLAR_TEST_CLUSTER_DIR").expect("a cluster made by tests/harness/cluster"))
}
