//! Each link between the pages leads to a file, and to a heading of it if it names one.

use std::path::{Component, Path, PathBuf};

use crate::{ROOT, files, read};

/// The targets of the links in a page, without those to other sites.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

/// The anchor of a heading: lower case, blanks as hyphens, without other signs.
fn anchor(heading: &str) -> String {
    let letters = heading
        .chars()
        .filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
    letters.collect::<String>().to_lowercase().replace(' ', "-")
}

fn has_heading(page: &str, wanted: &str) -> bool {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    headings
        .into_iter()
        .any(|line| anchor(line.trim_start_matches('#').trim()) == wanted)
}

/// A path without `..`.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(component);
        }
    }
    plain
}

#[test]
fn each_link_leads_somewhere() {
    let pages = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"].map(str::to_owned);
    let all = ["docs", "tests"]
        .into_iter()
        .flat_map(files)
        .filter(|file| file.ends_with(".md"));
    let (mut count, mut broken) = (0, Vec::new());
    for file in pages.into_iter().chain(all) {
        let page = read(&file);
        for link in links(&page) {
            count += 1;
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let folder = Path::new(&file).parent().expect("a folder");
            let target = if path.is_empty() {
                file.clone()
            } else {
                plain(&folder.join(path)).display().to_string()
            };
            let exists = Path::new(ROOT).join(&target).exists();
            if !exists || !heading.is_empty() && !has_heading(&read(&target), heading) {
                broken.push(format!("{file}: {link}"));
            }
        }
    }
    assert!(count > 50, "{count}");
    assert!(broken.is_empty(), "{broken:#?}");
}
