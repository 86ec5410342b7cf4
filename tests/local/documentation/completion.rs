//! The scripts of `stellar-operator completion` are valid, and complete a subcommand and an option.

use std::io::Write as _;
use std::process::{Command, Stdio};

/// Runs a command line that starts with `stellar-operator`, and returns its stdout.
fn run_program(command: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_stellar-operator"))
        .args(command.split(' ').skip(1))
        .output()
        .expect("the program runs");
    assert!(output.status.success(), "{command}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Feeds `script` to `shell`, and returns the shell's stdout.
fn run_in_shell(shell: &str, script: &str) -> String {
    let mut child = Command::new(shell)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the shell starts");
    child
        .stdin
        .take()
        .expect("a pipe")
        .write_all(script.as_bytes())
        .expect("written");

    let output = child.wait_with_output().expect("the shell ends");
    assert!(output.status.success(), "{shell}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
fn bash_completes_a_subcommand_and_an_option() {
    let script = run_program("stellar-operator completion bash");

    for (typed, expected) in [
        ("ch", "check"),
        ("check --str", "--strict"),
        ("peers --dry", "--dry-run"),
    ] {
        let word_count = typed.split(' ').count();
        // Call the completion function as bash does when the user presses Tab.
        let session = format!(
            "{script}\nCOMP_WORDS=(stellar-operator {typed})\nCOMP_CWORD={word_count}\n\
             _stellar__operator stellar-operator \"${{COMP_WORDS[COMP_CWORD]}}\" \"${{COMP_WORDS[COMP_CWORD-1]}}\"\n\
             echo \"${{COMPREPLY[@]}}\"\n"
        );

        assert_eq!(run_in_shell("bash", &session).trim(), expected, "{typed}");
    }
}

#[test]
fn zsh_and_fish_scripts_mention_the_main_subcommands() {
    for shell in ["zsh", "fish"] {
        let script = run_program(&format!("stellar-operator completion {shell}"));
        for subcommand in ["run", "peers", "check", "config", "crd", "completion"] {
            assert!(script.contains(subcommand), "{shell}: {subcommand}");
        }
    }
}
