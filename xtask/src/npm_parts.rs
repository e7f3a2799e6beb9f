//! Splits the npm package for a registry: a common package, and one per platform, of which npm installs the matching
//! one.

use std::fs;
use std::path::{Path, PathBuf};

use crate::packing::{VERSION, copy, machine, pack_at, write};
use crate::steps::{Failure, run};

/// Splits a package built for this machine into a platform package and a common one, in `into`. The common package also
/// depends on the packages of the platforms in `others`.
pub(crate) fn part(file: &Path, others: &[&str], into: &Path) -> Result<[PathBuf; 2], Failure> {
    let work = std::env::temp_dir().join(format!("conflux-parts-{}", std::process::id()));
    let done = parted(file, others, &work, into);
    let _ = fs::remove_dir_all(&work);
    done
}

fn parted(file: &Path, others: &[&str], work: &Path, into: &Path) -> Result<[PathBuf; 2], Failure> {
    let here = machine()?;
    let (own, common) = (work.join(&here), work.join("package"));
    let wrong = |error: std::io::Error| format!("cannot split {}: {error}", file.display());
    fs::create_dir_all(&own).map_err(wrong)?;
    run(work, &format!("tar -xzf {}", file.display()), &[])?;
    let built = common.join("native");
    for entry in fs::read_dir(built.join(&here)).map_err(wrong)? {
        let entry = entry.map_err(wrong)?;
        copy(&entry.path(), &own.join(entry.file_name()))?;
    }
    fs::remove_dir_all(built).map_err(wrong)?;
    for name in ["LICENSE-APACHE", "LICENSE-MIT", "LICENSES-THIRD-PARTY.txt"] {
        copy(&common.join(name), &own.join(name))?;
    }
    write(&own.join("package.json"), &description(&here))?;
    for platform in [&*here].iter().chain(others) {
        run(&common, &format!("npm pkg set optionalDependencies.conflux-{platform}={VERSION}"), &[])?;
    }
    Ok([pack_at(&own, into)?, pack_at(&common, into)?])
}

/// Returns the `package.json` of a platform package. npm skips it on other platforms.
fn description(platform: &str) -> String {
    let mut words = platform.split('-');
    let mut word = || words.next().unwrap_or_default();
    let (os, cpu, libc) = (word(), word(), word());
    let libc = match libc {
        "" => String::new(),
        "gnu" => ",\n  \"libc\": [\"glibc\"]".to_owned(),
        other => format!(",\n  \"libc\": [\"{other}\"]"),
    };
    format!(
        "{{\n  \"name\": \"conflux-{platform}\",\n  \"version\": \"{VERSION}\",\n  \"description\": \"conflux for {platform}\",\n  \
         \"license\": \"MIT OR Apache-2.0\",\n  \"os\": [\"{os}\"],\n  \"cpu\": [\"{cpu}\"]{libc}\n}}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::description;

    #[test]
    fn a_part_is_for_one_platform() {
        assert!(
            description("linux-x64-gnu")
                .ends_with("\"os\": [\"linux\"],\n  \"cpu\": [\"x64\"],\n  \"libc\": [\"glibc\"]\n}\n")
        );
        assert!(description("darwin-arm64").ends_with("\"os\": [\"darwin\"],\n  \"cpu\": [\"arm64\"]\n}\n"));
    }
}
