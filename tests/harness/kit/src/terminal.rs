//! Runs a program on a pseudo-terminal.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::{DEFAULT_TIMEOUT, wait_for};

/// A program whose standard streams are a terminal of 80 columns and 24 rows. Dropping the value kills the program.
#[derive(Debug)]
pub struct PseudoTerminal {
    child: Child,
    controller: File,
    output: Arc<Mutex<Vec<u8>>>,
    reader: Option<JoinHandle<()>>,
}

impl PseudoTerminal {
    /// Starts the program. It prints no colours, unless `command` sets `NO_COLOR` itself.
    pub fn start(mut command: Command) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let controller = File::from(openpt(flags).expect("a pseudo-terminal"));
        unlockpt(&controller).expect("unlock the terminal");
        set_size(&controller, 80, 24);

        let terminal: OwnedFd = ioctl_tiocgptpeer(&controller, flags).expect("the program's side");
        let stream = || terminal.try_clone().expect("a descriptor");
        if command.get_envs().all(|(name, _)| name != "NO_COLOR") {
            command.env("NO_COLOR", "1");
        }
        command.env("TERM", "xterm").env_remove("RUST_LOG");
        let child = command.stdin(stream()).stdout(stream()).stderr(stream()).spawn();

        let output = Arc::new(Mutex::new(Vec::new()));
        let (mut source, sink) = (controller.try_clone().expect("a descriptor"), Arc::clone(&output));
        let reader = std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            // The read fails once the program has closed its side.
            while let Ok(length @ 1..) = source.read(&mut buffer) {
                sink.lock().unwrap().extend(&buffer[..length]);
            }
        });

        Self {
            child: child.expect("the program starts"),
            controller,
            output,
            reader: Some(reader),
        }
    }

    /// Everything that the program has printed, with plain newlines.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&self.output.lock().unwrap()).replace("\r\n", "\n")
    }

    /// Waits until the program has printed `text`.
    pub async fn wait_for_output(&self, text: &str) {
        let what = format!("the program to print {text:?}");
        wait_for(&what, DEFAULT_TIMEOUT, async || {
            self.output().contains(text).then_some(())
        })
        .await;
    }

    /// Types on the terminal.
    pub fn type_text(&mut self, text: &str) {
        self.controller.write_all(text.as_bytes()).expect("type");
    }

    /// Changes the size, and signals the program as the kernel would for its controlling terminal.
    pub fn resize(&self, columns: u16, rows: u16) {
        set_size(&self.controller, columns, rows);
        self.signal(Signal::WINCH);
    }

    /// Sends the signal of Ctrl-C.
    pub fn interrupt(&self) {
        self.signal(Signal::INT);
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the program is running");
    }

    /// Waits for the program to end, and returns its status and all of its output.
    pub async fn finish(mut self) -> (ExitStatus, String) {
        let status = wait_for("the program to end", DEFAULT_TIMEOUT, async || {
            self.child.try_wait().unwrap()
        })
        .await;
        self.reader.take().expect("a reader").join().expect("the reader ends");
        (status, self.output())
    }
}

impl Drop for PseudoTerminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- the terminal ---\n{}",
                self.output().escape_debug().to_string().replace("\\n", "\n")
            );
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn set_size(controller: &File, columns: u16, rows: u16) {
    let size = Winsize {
        ws_row: rows,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    tcsetwinsize(controller, size).expect("set the size");
}
