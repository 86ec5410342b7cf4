//! Parses the command line and dispatches to the subcommands.
//!
//! Each subcommand's arguments are defined in the module that uses them.

#![warn(missing_docs)]

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::backup::BackupArgs;
use crate::commands::check::CheckArgs;
use crate::commands::config::ShowConfig;
use crate::commands::crd::CrdArgs;
use crate::commands::forward::ForwardArgs;
use crate::commands::import::ImportArgs;
use crate::commands::init::InitArgs;
use crate::commands::manifests::ManifestsArgs;
use crate::commands::peers::PeersArgs;
use crate::commands::peers::settings::is_operator_flag;
use crate::commands::probe::ProbeArgs;
use crate::commands::recover::RecoverArgs;
use crate::commands::report::ReportArgs;
use crate::commands::reset::ResetArgs;
use crate::commands::restart::RestartArgs;
use crate::commands::soroban_limits::SorobanLimitsArgs;
use crate::commands::status::StatusArgs;
use crate::commands::wait::WaitArgs;
use crate::pod::await_ledger::AwaitLedger;
use crate::pod::health::Health;
use crate::pod::history::History;
use crate::pod::render_config::RenderConfig;
use crate::pod::start::{Start, program};
use crate::run::{self, OperatorArgs};
use crate::util::error_chain::on_one_line;
use crate::util::telemetry;
use crate::util::terminal::{Terminal, Wrapped};

/// Connects Stellar validators on Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "stellar-operator", version = env!("STELLAR_OPERATOR_VERSION"))]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the operator: the admission webhook, peer discovery and the StellarNode controller.
    Run(Box<OperatorArgs>),
    /// Print the manifests that install the operator for the whole cluster
    ///
    /// kubectl create namespace stellar
    ///
    /// stellar-operator manifests --image IMAGE | kubectl apply --server-side -f -
    ///
    /// Install the operator only once per cluster: a second installation takes over the permissions of the first.
    Manifests(ManifestsArgs),
    /// Write the kustomizations of a private network, or of an organisation on mainnet or testnet
    ///
    /// Generates new seeds locally, never overwrites a secret, and prints the commands to run next. In a private network
    /// that init created, use --add-validator to extend it, and --home-domain and --trust to share it with partners.
    Init(InitArgs),
    /// Write the kustomization of a validator that runs elsewhere, and print the steps that move it
    ///
    /// Reads only the given files, and never overwrites a file. The validator keeps its key, network, quorum set and
    /// archives, and is initially suspended. Several configs with the same home domain become a base with overlays.
    Import(ImportArgs),
    /// Wait until a network is usable, and show each stage with its time
    ///
    /// If a stage takes long, the command prints what is blocking it. Your account needs to list stellarnodes,
    /// deployments and pods. Exit code: 0 once the network is usable, otherwise 1.
    Wait(WaitArgs),
    /// Show whether a network is well, what to do, and what each node is doing
    ///
    /// Covers validators, user-managed nodes, RPC, Horizon and friendbot, and changes nothing. The role view is enough;
    /// with permission to get pods/proxy, the command also shows the current ledger. Exit code: 0 if the cluster could
    /// be read, whatever the network's state, otherwise 1.
    Status(StatusArgs),
    /// Write an archive of a namespace's status, objects, Events and logs, to attach to a request for support
    ///
    /// Reads no Secret, and removes seeds, passwords and private passphrases. The role view is enough; with permission
    /// to get pods/proxy and to exec in pods, the archive also has stellar-core's own state. Whatever cannot be read is
    /// listed. Exit code: 0 if an archive was written, otherwise 1.
    Report(ReportArgs),
    /// Serve a network at one local port, with the paths of stellar/quickstart
    ///
    /// Horizon is at /, RPC at /rpc, friendbot at /friendbot and the archive at /archive. A request waits up to a
    /// minute for a pod that is replaced, and is never sent twice. Your account needs to list pods, and to get and
    /// create pods/portforward.
    Forward(ForwardArgs),
    /// Raise the Soroban limits of a private network to those of testnet
    ///
    /// Submits the settings through a validator's pod, and makes the validators vote for them. Never lowers a limit,
    /// and is safe to repeat. Your account needs to list and patch stellarnodes, and to exec in pods.
    SorobanLimits(SorobanLimitsArgs),
    /// Show each validator's address, the peers that its pod loaded, and any pending restart with its reason
    ///
    /// Reads the cluster with your kubeconfig, changes nothing, and does not need a running operator. The command runs
    /// the operator's decision logic with the settings that the operator recorded on the peer lists. The flags of run
    /// override these settings: `stellar-operator help peers` lists them.
    ///
    /// LOADED is 3/3 if the pod loaded all three other validators at start-up, `older` if it loaded an older peer list,
    /// and - if this is unknown.
    ///
    /// Name a copy or link of this program kubectl-stellar_peers to call it as `kubectl stellar-peers`, or
    /// kubectl-stellar to call any subcommand as `kubectl stellar SUBCOMMAND`.
    Peers(Box<PeersArgs>),
    /// Restart validators one at a time, each when the network can keep its quorum without it
    ///
    /// Sets the annotation stellar.org/restart on each validator, and returns without waiting for the restarts.
    Restart(RestartArgs),
    /// Recover a halted private network from the newest ledger on its volumes or in its backup
    ///
    /// The operator stops the validators and reads their volumes. The command shows each ledger and the recovery plan,
    /// and asks for confirmation before any validator starts. It changes nothing while the network is voting, and is
    /// safe to repeat. Afterwards it offers to reset Horizon and RPC, if necessary. Exit code: 0 once the network is
    /// voting, otherwise 1.
    Recover(RecoverArgs),
    /// Delete the data of the Horizon and RPC nodes that a recovery has left stopped, and start them again
    ///
    /// Lists the PVCs and databases, asks for confirmation, and waits until the nodes are ready. Your account needs to
    /// list and patch stellarnodes, to get deployments, to get and delete PVCs, and to list, get, create and delete
    /// pods.
    Reset(ResetArgs),
    /// Check the backup of a private network, or copy one checkpoint of it to a new prefix, without a cluster
    Backup(BackupArgs),
    /// Check that a stellar-core listens at an address, and show its public key and network
    ///
    /// Connects as a peer, with a throwaway key. Exit code: 0 if a stellar-core on the expected network responds at
    /// every address, otherwise 1.
    Probe(ProbeArgs),
    /// Check manifests against the rules of the webhook, without a cluster
    ///
    /// Exit code: 0 if all objects pass, 1 if one has an error (with --strict, also a warning), 2 if
    /// a file or document is not a manifest. The other files and documents are checked all the same.
    Check(CheckArgs),
    /// Print the stellar-core.cfg that a validator's pod would write now, without secrets
    ///
    /// Reads from the API server in your kubeconfig. Reads no Secret and changes nothing.
    Config(ShowConfig),
    /// Print the CustomResourceDefinition of the StellarNode, or a JSON schema of it for editors
    ///
    /// An editor with the YAML language server uses the schema for a manifest that begins with `# yaml-language-server:
    /// $schema=FILE`.
    Crd(CrdArgs),
    /// Print a script that completes the arguments of this program in a shell
    ///
    /// bash: source <(stellar-operator completion bash)
    Completion {
        /// The shell to generate completions for
        shell: Shell,
    },
    /// Write the manual pages of this program into a directory
    ///
    /// To view the main page: man -l DIRECTORY/stellar-operator.1
    Man {
        /// The output directory
        directory: PathBuf,
    },
    /// Write a validator's stellar-core.cfg from base config, seed and peers; runs in its pod.
    RenderConfig(RenderConfig),
    /// Prepare a validator's volume and archives, and start stellar-core; runs in stellar-core's image.
    Start(Start),
    /// Delay a validator's start until its ledger has been compared with the other validators'; runs in its pod.
    AwaitLedger(AwaitLedger),
    /// Report over HTTP whether the pod's stellar-core takes part in consensus, and pass peers and upgrades to it.
    Health(Health),
    /// Serve a history archive over HTTP, read-only, to the other members of a validator's group.
    History(History),
}

/// The subcommands that run inside pods. The help lists them separately, because users do not run them.
const POD_COMMANDS: [&str; 6] = ["run", "render-config", "start", "await-ledger", "health", "history"];

/// Longer lines are hard to read, however wide the terminal is.
const MAX_HELP_WIDTH: usize = 100;

/// The executable name under which the program acts as a kubectl plugin with all subcommands.
const PLUGIN: &str = "kubectl-stellar";

/// The executable name under which the program acts as a kubectl plugin for `peers` alone.
const PEERS_PLUGIN: &str = "kubectl-stellar_peers";

/// The command that invokes [`PEERS_PLUGIN`].
const PEERS_USAGE: &str = "kubectl stellar-peers";

const OUTPUT_FAILED: &str = "failed to write the output";

/// Prints an error with its causes to standard error.
pub fn print_error(error: &dyn std::error::Error) {
    // There is nowhere to report a failure of this write.
    let _ = writeln!(
        Wrapped::new(std::io::stderr()),
        "stellar-operator: {}",
        on_one_line(error)
    );
}

/// Wraps the help to the terminal. For clap, a width of 0 means that no line is wrapped.
fn fit_help(command: clap::Command) -> clap::Command {
    command.term_width(Terminal::stdout().map_or(0, |terminal| terminal.width.min(MAX_HELP_WIDTH)))
}

/// Wraps the usage lines of the subcommands, which clap leaves as long as their required flags make them.
fn fit_usage(command: clap::Command, name: &str, width: usize) -> clap::Command {
    const INDENT: &str = "       ";

    command.mut_subcommands(|subcommand| {
        let name = format!("{name} {}", subcommand.get_name());
        let usage = subcommand.clone().bin_name(&name).render_usage().to_string();
        let subcommand = fit_usage(subcommand, &name, width);
        if usage.lines().all(|line| line.len() <= width) {
            return subcommand;
        }

        // A flag stays on one line with its value.
        let usage = usage.trim_start_matches("Usage: ").replace(" <", "\0<");
        let options = textwrap::Options::new(width)
            .initial_indent(INDENT)
            .subsequent_indent(INDENT);
        let usage = textwrap::fill(&usage, options.word_splitter(textwrap::WordSplitter::NoHyphenation));
        subcommand.override_usage(usage.trim_start().replace('\0', " "))
    })
}

/// Hides the operator's flags from the help of `peers` and its subcommand, where they would be most of the page.
fn hide_operator_flags(peers: clap::Command) -> clap::Command {
    peers
        .mut_args(|flag| if is_operator_flag(&flag) { flag.hide(true) } else { flag })
        .mut_subcommands(hide_operator_flags)
}

impl Cli {
    /// Parses a command line. As usual with clap, `--help` is returned as an error that prints the help.
    pub fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        // Pods run this program in stellar-core's image as `loader --library-path DIRECTORY PROGRAM ...`. A static
        // build takes the loader's place, so it receives those arguments itself.
        let arguments = program::without_loader(arguments.into_iter().collect());
        let executable = arguments.first().and_then(|name| Path::new(name).file_stem());
        if executable == Some(PEERS_PLUGIN.as_ref()) {
            return Self::read_as_peers(arguments);
        }

        let mut command = Self::command_with_grouped_help();
        if arguments.get(1).is_none_or(|subcommand| subcommand != "help") {
            command = command.mut_subcommands(|subcommand| match subcommand.get_name() {
                "peers" => hide_operator_flags(subcommand),
                _ => subcommand,
            });
        }
        if executable == Some(PLUGIN.as_ref()) {
            command = command.bin_name("kubectl stellar");
        }
        if let Some(terminal) = Terminal::stdout() {
            let name = command.get_bin_name().unwrap_or(command.get_name()).to_owned();
            command = fit_usage(command, &name, terminal.width);
        }

        let matches = command.try_get_matches_from_mut(arguments)?;
        Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
    }

    /// Builds the command with a separate help section for [`POD_COMMANDS`].
    ///
    /// clap supports only one heading for subcommands, so the pod commands are hidden there and listed after the help.
    fn command_with_grouped_help() -> clap::Command {
        let mut command = fit_help(Self::command());
        let heading = command.get_styles().get_header();
        let pod_commands = command
            .get_subcommands()
            .filter(|subcommand| POD_COMMANDS.contains(&subcommand.get_name()));
        let section = fit_help(clap::Command::new("pods"))
            .subcommands(pod_commands.cloned())
            .disable_help_subcommand(true)
            .help_template(format!(
                "{heading}Commands that run in pods:{heading:#}\n{{subcommands}}"
            ))
            .render_help();

        for name in POD_COMMANDS {
            command = command.mut_subcommand(name, |subcommand| subcommand.hide(true));
        }
        command.after_help(section)
    }

    /// Parses `peers` as the top-level command, so that help and errors show the command that the user typed.
    fn read_as_peers(arguments: Vec<OsString>) -> Result<Self, clap::Error> {
        let mut all = Self::command();
        let peers = all.find_subcommand_mut("peers").map_or_default(std::mem::take);
        let mut plugin = fit_help(hide_operator_flags(peers))
            .name(PEERS_USAGE)
            .bin_name(PEERS_USAGE)
            .version(env!("STELLAR_OPERATOR_VERSION"));

        let matches = plugin.try_get_matches_from_mut(arguments)?;
        let args = PeersArgs::from_arg_matches(&matches).map_err(|error| error.format(&mut plugin))?;
        let command = Command::Peers(Box::new(args));
        Ok(Self { command })
    }

    /// Runs the subcommand. An error's message omits the subcommand's name, which the user has just typed.
    pub async fn run(self) -> anyhow::Result<ExitCode> {
        match self.command {
            Command::Run(args) => {
                let _log = telemetry::start(args.log_format);
                Box::pin(run::run(*args)).await?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Peers(args) => {
                let _log = telemetry::start_for_command();
                Ok(Box::pin(args.run_on(Terminal::stdout(), &mut std::io::stdout().lock())).await?)
            }
            Command::Restart(args) => {
                args.run_on(Terminal::stdout(), &mut wrapped_stdout()).await?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Reset(args) => Ok(args.run(&mut wrapped_stdout()).await?),
            Command::Backup(args) => Ok(Box::pin(args.run(&mut std::io::stdout(), &mut std::io::stderr())).await?),
            Command::Recover(args) => Ok(Box::pin(args.run(&mut wrapped_stdout())).await?),
            Command::Manifests(args) => Ok(args.run(&mut std::io::stdout().lock())?),
            Command::Init(args) => Ok(args.run(&mut std::io::stdout().lock())?),
            Command::Import(args) => Ok(args.run(&mut std::io::stdout().lock())?),
            Command::Wait(args) => {
                let _log = telemetry::start_for_command();
                Ok(Box::pin(args.run(&mut wrapped_stdout())).await?)
            }
            // The screen says what is missing, and a log would only disturb it.
            Command::Status(args) => Ok(Box::pin(args.run()).await?),
            Command::Report(args) => Ok(Box::pin(args.run(&mut wrapped_stdout())).await?),
            Command::Forward(args) => {
                let _log = telemetry::start_for_command();
                Ok(Box::pin(args.run(&mut std::io::stdout())).await?)
            }
            Command::SorobanLimits(args) => Ok(Box::pin(args.run(&mut std::io::stdout())).await?),
            Command::Start(command) => Ok(command.run().await?),
            Command::AwaitLedger(command) => Ok(Box::pin(command.run()).await?),
            Command::Probe(args) => args.run(&mut std::io::stdout().lock()).await.context(OUTPUT_FAILED),
            Command::Check(args) => {
                let mut err = Wrapped::new(std::io::stderr());
                Ok(args.run_on(Terminal::stdout(), &mut std::io::stdout().lock(), &mut err)?)
            }
            Command::Config(command) => {
                command
                    .run(&mut std::io::stdout().lock(), &mut std::io::stderr().lock())
                    .await?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Crd(args) => {
                args.run(&mut std::io::stdout().lock())?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Completion { shell } => {
                print_completion(shell).context(OUTPUT_FAILED)?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Man { directory } => {
                clap_mangen::generate_to(Self::command(), directory).context(OUTPUT_FAILED)?;
                Ok(ExitCode::SUCCESS)
            }
            Command::RenderConfig(command) => Ok(command.run()?),
            Command::Health(command) => {
                let _log = telemetry::start(command.log_format);
                Box::pin(command.run()).await?;
                Ok(ExitCode::SUCCESS)
            }
            Command::History(command) => {
                let _log = telemetry::start(command.log_format);
                command.run().await?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

fn wrapped_stdout() -> Wrapped<std::io::Stdout> {
    Wrapped::new(std::io::stdout())
}

fn print_completion(shell: Shell) -> std::io::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "stellar-operator", &mut script);

    // For bash, clap_complete 4.6 encodes the hyphen in the program's name in two inconsistent ways.
    let script = String::from_utf8_lossy(&script).replace("stellar__subcmd__operator", "stellar__operator");
    std::io::stdout().lock().write_all(script.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the help or the usage error that `command_line` prints.
    fn output_of(command_line: &str) -> String {
        let words = command_line.split(' ').map(OsString::from);
        Cli::read(words).unwrap_err().to_string()
    }

    #[test]
    fn help_lists_pod_commands_in_a_separate_section() {
        let help = output_of("stellar-operator --help");

        let (user_section, pod_section) = help.split_once("Commands that run in pods:").expect(&help);
        for name in Cli::command().get_subcommands().map(clap::Command::get_name) {
            let entry = format!("\n  {name} ");
            let runs_in_pods = POD_COMMANDS.contains(&name);
            assert_eq!(user_section.contains(&entry), !runs_in_pods, "{name}: {help}");
            assert_eq!(pod_section.contains(&entry), runs_in_pods, "{name}: {help}");
        }
    }

    #[test]
    fn run_help_groups_flags_by_subject() {
        let command = Cli::command();
        let run = command.find_subcommand("run").unwrap();

        for (name, heading) in [
            ("operator-image", None),
            ("rollout-spacing", Some("Discovery and restarts")),
            ("webhook-listen", Some("Webhook, certificates and probes")),
            ("lease-duration", Some("Replicas")),
        ] {
            let flag = run.get_arguments().find(|flag| flag.get_long() == Some(name)).unwrap();
            assert_eq!(flag.get_help_heading(), heading, "--{name}");
        }
    }

    #[test]
    fn only_the_help_subcommand_lists_the_operator_flags_of_peers() {
        for command in ["stellar-operator peers", "stellar-operator peers quorum", PEERS_PLUGIN] {
            for flag in ["-h", "--help"] {
                let help = output_of(&format!("{command} {flag}"));

                assert!(help.contains("--namespace"), "{help}");
                assert!(!help.contains("--min-ready"), "{help}");
            }
            let with_flag = format!("{command} --min-ready 1s");
            assert!(Cli::read(with_flag.split(' ').map(OsString::from)).is_ok(), "{command}");
        }

        assert!(output_of("stellar-operator help peers").contains("--min-ready"));
        assert!(output_of("stellar-operator run -h").contains("--min-ready"));
    }

    #[test]
    fn usage_line_shows_kubectl_when_run_as_a_plugin() {
        for (command_line, usage) in [
            (
                "/usr/bin/kubectl-stellar_peers -h",
                "kubectl stellar-peers [OPTIONS] [NAME]...",
            ),
            ("kubectl-stellar_peers --nonsense", "kubectl stellar-peers"),
            ("kubectl-stellar restart", "kubectl stellar restart"),
            ("stellar-operator peers -h", "stellar-operator peers"),
        ] {
            let output = output_of(command_line);
            assert!(output.contains(&format!("Usage: {usage}")), "{command_line}: {output}");
        }
    }

    #[test]
    fn peers_plugin_accepts_a_node_name_without_a_subcommand() {
        assert!(Cli::read(["kubectl-stellar_peers", "validator-1"].map(OsString::from)).is_ok());
    }
}
