//! Runs the recipes in `docs/operating/by-hand.md` as written, with three loopback addresses as the machines.

use std::fs;
use std::path::Path;
use std::time::Duration;

use conflux_testkit::free_port;

use crate::examples::{built, read, target};
use crate::steps::{Failure, feed};
use crate::tools::{on_path, package};

const PAGE: &str = "docs/operating/by-hand.md";

/// Each recipe's file name, and text that identifies it uniquely.
const RECIPES: [(&str, &str); 17] = [
    ("certificates.sh", "conflux tls init --names a,b,c\n"),
    ("conflux.toml", "id = \"a\"\n"),
    ("conflux.service", "Description=conflux node\n"),
    ("start.sh", "systemctl enable --now conflux\n"),
    ("status.sh", "conflux status"),
    ("nginx.conf", "upstream conflux"),
    ("conflux-backup.service", "Description=conflux backup\n"),
    ("conflux-backup.timer", "[Timer]\n"),
    ("timer.sh", "systemctl enable --now conflux-backup.timer\n"),
    ("aside.sh", "systemctl stop conflux\n"),
    ("restore.sh", "conflux restore"),
    ("votes.sh", "conflux member add b"),
    ("look.sh", "--moved --dry-run\n"),
    ("recover.sh", "--moved --yes\n"),
    ("rolling.sh", "rsync"),
    ("secret.sh", "kubectl create secret"),
    ("shop.yaml", "kind: StatefulSet\n"),
];

const SCRIPT: &str = include_str!("production.sh");

/// How long all recipes may take, in seconds.
const SECONDS_MAX: u64 = 120;

pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    if !cfg!(target_os = "linux") {
        return Err("this step needs Linux, for three loopback addresses, systemd units and nginx".to_owned());
    }
    package(
        root,
        "nginx",
        on_path("nginx"),
        "the recipes of docs/operating/by-hand.md need it: `sudo apt-get install nginx`",
    )?;
    let page = read(&root.join(PAGE))?;
    let place = target(root).join("production");
    let failed = |error: std::io::Error| format!("{}: {error}", place.display());
    if place.exists() {
        fs::remove_dir_all(&place).map_err(failed)?;
    }
    fs::create_dir_all(&place).map_err(failed)?;
    for (name, words) in RECIPES {
        fs::write(place.join(name), recipe(&page, words)?).map_err(failed)?;
    }
    fs::write(place.join("run"), SCRIPT).map_err(failed)?;
    let program = built(root, "conflux").display().to_string();
    let seconds = SECONDS_MAX.to_string();
    let ports = [(); 5].map(|()| free_port().to_string());
    let [nodes, http, nginx, users, receiver] = ports.each_ref().map(String::as_str);
    // `timeout` ends the nodes too.
    let words = ["--kill-after=5", &seconds, "bash", "run", &program, nodes, http, nginx, users, receiver];
    let ran = feed(&place, Path::new("timeout"), &words, "", Duration::from_secs(SECONDS_MAX + 20))?;
    for line in ran.stdout.lines().filter_map(|line| line.strip_prefix("---- ")) {
        println!("     {line}");
    }
    if ran.status == Some(0) {
        return Ok(());
    }
    Err(format!(
        "a recipe of {PAGE} exited with {:?}, in {}:\n{}{}",
        ran.status,
        place.display(),
        ran.stdout,
        ran.stderr
    ))
}

/// Returns the only code block that contains `words`.
fn recipe<'a>(page: &'a str, words: &str) -> Result<&'a str, Failure> {
    let blocks = page.split("\n```").skip(1).step_by(2).filter_map(|block| Some(block.split_once('\n')?.1));
    let found: Vec<&str> = blocks.filter(|block| format!("{block}\n").contains(words)).collect();
    match found.as_slice() {
        [block] => Ok(block),
        _ => Err(format!("{PAGE} has {} recipes with {words:?}; expected exactly one", found.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_has_each_recipe_once() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace");
        let page = read(&root.join(PAGE)).expect("it is there");
        for (_, words) in RECIPES {
            recipe(&page, words).expect("it is there once");
        }
    }
}
