//! The commands of the documentation exist.

use crate::{files, makefiles, read};

#[test]
fn each_make_target_of_the_documentation_exists() {
    let makefile = makefiles();
    let target = regex::Regex::new(r"(?m)(?:^|`)make ([a-z0-9-]+)").expect("a pattern");
    let pages = files("docs").into_iter().filter(|file| file.ends_with(".md"));
    let mut found = 0;
    for page in pages.chain(["README.md", "CONTRIBUTING.md"].map(str::to_owned)) {
        for named in target.captures_iter(&read(&page)) {
            found += 1;
            let target = &named[1];
            assert!(makefile.contains(&format!("\n{target}:")), "{page}: make {target}");
        }
    }
    assert_ne!(found, 0, "no page names a target");
}

#[test]
fn the_demo_types_the_commands_of_its_page() {
    let plain = |text: &str| text.replace(['\'', '"'], "");
    let demo = plain(&read("demo/run"))
        .replace("$namespace", "stellar")
        .replace("$nodes", "app.kubernetes.io/name=stellar-node");
    let page = plain(&read("docs/demo.md"));
    let commands: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert!(!commands.is_empty(), "the page shows no command");
    for command in commands {
        assert!(demo.contains(&format!("show {command}\n")), "{command}");
    }
}
