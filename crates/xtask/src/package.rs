//! `cargo xtask package`: a Debian package, built with dpkg-deb alone, or a tarball. Both include the manual.
//!
//! Owns: what is in the package and where. Does not: publish; build for another architecture than that of this machine.
//! Invariants: equal sources and an equal binary give an equal package, byte for byte; every file in it belongs to root;
//! dependencies come from the binary, not from memory.
//! See: docs/operations/deploy.md.

use std::env::consts::{ARCH, OS};
use std::fs;
use std::io::BufRead;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::cargo::{cargo, cargo_metadata, target_folder};
use crate::process::{has, output};
use crate::tree::{read, text_files, write};

/// The maintainer that the package names.
const MAINTAINER: &str = "The Quorate authors <quorate@example.net>";

/// Files that the manual links to or tells the reader to copy.
const MANUAL_ATTACHMENTS: &[&str] = &[
    "LICENSE",
    "crates/sim/ledger.md",
    "crates/tests/tests/publisher/golden/refusals.txt",
    "crates/tests/tests/publisher/golden/resources.txt",
    "crates/tests/tests/publisher/golden/servers.txt",
    "deploy/grafana/quorate.json",
    "deploy/helm/quorate/values.yaml",
    "deploy/keepalived/balancers.conf",
    "deploy/keepalived/nodes.conf",
    "deploy/prometheus/quorate.rules.yml",
    "deploy/systemd/quorate.service",
];

/// Builds the release binary and the package; says where it is.
pub fn run(root: &Path, arguments: &[String]) -> Result<()> {
    let build = match arguments {
        [format] if format == "deb" => deb,
        [format] if format == "tar" => tarball,
        _ => bail!("usage: cargo xtask package deb|tar"),
    };
    cargo(root, &["build", "--locked", "--release", "--package", "quorate"], &[])?;
    let target = target_folder(root)?;
    let package = build(root, &target.join("release").join("quorate"), &target.join("package"))?;
    println!("{}", package.display());
    Ok(())
}

/// Builds the Debian package for `binary` in `folder` and returns its path.
pub fn deb(root: &Path, binary: &Path, folder: &Path) -> Result<PathBuf> {
    let tree = prepare(folder, ".deb")?;
    let deploy = root.join("deploy");
    fill(root, binary, &tree)?;
    let version = version(root)?;
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let control = tree.join("DEBIAN");
    for (name, mode) in [("postinst", 0o755), ("prerm", 0o755), ("postrm", 0o755)] {
        install(&deploy.join("debian").join(name), &control.join(name), mode)?;
    }
    write(&control.join("conffiles"), "/etc/quorate/quorate.toml\n")?;
    let sums = Command::new("sh")
        .current_dir(&tree)
        .args([
            "-c",
            "find . -type f ! -path './DEBIAN/*' -printf '%P\\0' | LC_ALL=C sort -z | xargs -0 md5sum",
        ])
        .output()
        .context("sum up the files")?;
    ensure!(sums.status.success() && !sums.stdout.is_empty(), "the sums of the files cannot be made");
    fs::write(control.join("md5sums"), sums.stdout)?;
    let size = output(Command::new("du").args(["-sk", "--apparent-size", "--exclude=DEBIAN"]).arg(&tree))?;
    let text =
        control_text(&version, architecture.trim(), size.split_whitespace().next(), &fs::read(binary)?)?;
    write(&control.join("control"), &text)?;
    modes(&tree)?;
    let package = folder.join(format!("quorate_{version}_{}.deb", architecture.trim()));
    let mut build = Command::new("dpkg-deb");
    build.args(["--root-owner-group", "-Zxz", "--build"]).arg(&tree).arg(&package);
    output(build.env("SOURCE_DATE_EPOCH", date(root)?.trim()))?;
    Ok(package)
}

/// Builds the tarball for `binary` in `folder` and returns its path. Its one directory is laid out like `/usr/local`.
pub fn tarball(root: &Path, binary: &Path, folder: &Path) -> Result<PathBuf> {
    let tree = prepare(folder, ".tar.gz")?;
    let name = format!("quorate-{}-{ARCH}-{OS}", version(root)?);
    fill_prefix(root, binary, &tree.join(&name))?;
    modes(&tree)?;
    let package = folder.join(format!("{name}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", date(root)?.trim()));
    output(tar.arg("-czf").arg(&package).arg("-C").arg(&tree).arg(name))?;
    Ok(package)
}

/// Returns the path for a fresh staging tree. Removes older packages with this ending, so that the wildcard in the
/// manual's install command matches one file.
fn prepare(folder: &Path, ending: &str) -> Result<PathBuf> {
    let tree = folder.join("tree");
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path == tree {
            fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
        } else if path.to_string_lossy().ends_with(ending) {
            fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))?;
        }
    }
    Ok(tree)
}

/// Installs the contents of the Debian package, except its control files.
fn fill(root: &Path, binary: &Path, tree: &Path) -> Result<()> {
    let deploy = root.join("deploy");
    fill_prefix(root, binary, &tree.join("usr"))?;
    for (from, to) in [
        ("debian/quorate.toml", "etc/quorate/quorate.toml"),
        ("systemd/quorate.service", "lib/systemd/system/quorate.service"),
        ("systemd/quorate-front-door.service", "lib/systemd/system/quorate-front-door.service"),
        ("systemd/quorate.sysusers", "usr/lib/sysusers.d/quorate.conf"),
        ("debian/copyright", "usr/share/doc/quorate/copyright"),
        ("debian/lintian-overrides", "usr/share/lintian/overrides/quorate"),
    ] {
        install(&deploy.join(from), &tree.join(to), 0o644)?;
    }
    let doc = tree.join("usr/share/doc/quorate");
    compressed(&read(&root.join("CHANGELOG.md"))?, &doc.join("NEWS"))?;
    let day = output(Command::new("date").args(["-u", "-R", "-d", &format!("@{}", date(root)?.trim())]))?;
    let changes = format!(
        "quorate ({}) unstable; urgency=medium\n\n  * See NEWS.gz for the changes.\n\n -- {MAINTAINER}  {}\n",
        version(root)?,
        day.trim()
    );
    compressed(&changes, &doc.join("changelog"))?;
    Ok(())
}

/// Installs the files that both formats share: the program, the manual, man pages and completions.
fn fill_prefix(root: &Path, binary: &Path, prefix: &Path) -> Result<()> {
    let program = prefix.join("bin/quorate");
    install(binary, &program, 0o755)?;
    if has("strip") {
        output(Command::new("strip").arg("--strip-debug").arg(&program))?;
    }
    install_manual(root, &prefix.join("share/doc/quorate"))?;
    let pages = prefix.join("share/man/man1");
    output(Command::new(binary).args(["man", "--dir"]).arg(&pages))?;
    for page in fs::read_dir(&pages)? {
        output(Command::new("gzip").arg("-9nf").arg(page?.path()))?;
    }
    for (shell, to) in [
        ("bash", "share/bash-completion/completions/quorate"),
        ("zsh", "share/zsh/vendor-completions/_quorate"),
        ("fish", "share/fish/vendor_completions.d/quorate.fish"),
    ] {
        let file = prefix.join(to);
        fs::create_dir_all(file.parent().context("a folder for the file")?)?;
        write(&file, &output(Command::new(binary).args(["completions", shell]))?)?;
    }
    Ok(())
}

/// Installs the pages uncompressed and at their paths in the repository, so that links and hints work.
fn install_manual(root: &Path, to: &Path) -> Result<()> {
    let pages = text_files(root, "md")?;
    let manual = pages.iter().filter(|page| page.is_manual()).map(|page| page.path.as_str());
    manual
        .chain(MANUAL_ATTACHMENTS.iter().copied())
        .try_for_each(|path| install(&root.join(path), &to.join(path), 0o644))
}

fn control_text(version: &str, architecture: &str, kilobytes: Option<&str>, binary: &[u8]) -> Result<String> {
    let glibc = glibc(binary).context("the binary needs no version of glibc: is it one for this system?")?;
    Ok(format!(
        "Package: quorate
Version: {version}
Architecture: {architecture}
Maintainer: {MAINTAINER}
Installed-Size: {size}
Depends: libc6 (>= 2.{glibc}), libgcc-s1, passwd
Recommends: ca-certificates
Suggests: haproxy
Section: net
Priority: optional
Description: MQTT broker cluster that loses nothing it has acknowledged
 A broker for MQTT 3.1, 3.1.1 and 5.0 in one program: nodes replicate what
 they acknowledge, and any minority of them may be lost.
 .
 The package contains the program, its manual and a systemd unit. It starts
 nothing: configure the node before its first start.
",
        size = kilobytes.unwrap_or("0"),
    ))
}

/// The newest version 2.N of glibc that a symbol in the binary asks for.
fn glibc(binary: &[u8]) -> Option<u32> {
    // `BufRead::split` searches with memchr, which is fast in a debug build too.
    let digits = BufRead::split(binary, b'G').map_while(Result::ok).filter_map(|after| {
        let rest = after.strip_prefix(b"LIBC_2.")?;
        let length = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        std::str::from_utf8(rest.get(..length)?).ok()?.parse::<u32>().ok()
    });
    digits.max()
}

/// The version of the workspace.
fn version(root: &Path) -> Result<String> {
    let metadata = cargo_metadata(root)?;
    let packages = metadata.get("packages").and_then(|packages| packages.as_array()).context("packages")?;
    let package = packages.iter().find(|package| package.get("name").is_some_and(|name| name == "quorate"));
    let version =
        package.and_then(|package| package.get("version")?.as_str()).context("the version of quorate")?;
    Ok(version.to_owned())
}

/// When the sources were last changed: all files of the package have this time.
fn date(root: &Path) -> Result<String> {
    let committed = output(Command::new("git").current_dir(root).args(["log", "-1", "--format=%ct"]));
    // Sources without a repository: any fixed time does.
    Ok(committed.unwrap_or_else(|_| "1700000000".to_owned()))
}

fn install(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::create_dir_all(to.parent().context("a folder for the file")?)?;
    fs::copy(from, to).with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}

/// With gzip, without a time and a name in it.
fn compressed(text: &str, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("a folder for the file")?)?;
    write(to, text)?;
    output(Command::new("gzip").args(["-9nf"]).arg(to)).map(|_| ())
}

/// Sets permissions that do not depend on the umask.
fn modes(folder: &Path) -> Result<()> {
    fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            modes(&path)?;
        } else {
            let executable = fs::metadata(&path)?.permissions().mode() & 0o100 != 0;
            let mode = if executable { 0o755 } else { 0o644 };
            fs::set_permissions(&path, fs::Permissions::from_mode(mode))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::markdown::{links, prose};

    #[test]
    fn links_of_the_installed_manual_resolve() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let folder = std::env::temp_dir().join(format!("quorate-manual-{}", std::process::id()));
        install_manual(&root, &folder).unwrap();
        let pages = text_files(&folder, "md").unwrap();
        let mut broken = Vec::new();
        for page in &pages {
            let targets = prose(&page.text).flat_map(|(_, line)| links(line));
            for target in targets.filter(|target| !target.contains(':')) {
                let path = target.split('#').next().unwrap();
                if !folder.join(&page.path).with_file_name(path).exists() {
                    broken.push(format!("{}: {target}", page.path));
                }
            }
        }
        fs::remove_dir_all(&folder).unwrap();
        assert!(pages.iter().any(|page| page.path == "docs/operations/deploy.md"));
        assert!(broken.is_empty(), "add the targets to MANUAL_ATTACHMENTS: {broken:#?}");
    }

    #[test]
    fn newest_version_of_glibc_is_asked_for() {
        assert_eq!(glibc(b"xGLIBC_2.17\0GLIBC_2.34\0GLIBC_2.3.4\0GLIBC_PRIVATE"), Some(34));
        assert_eq!(glibc(b"static"), None);
        let text = control_text("1.2.3", "amd64", Some("7"), b"GLIBC_2.36").unwrap();
        assert!(text.contains("Depends: libc6 (>= 2.36)") && text.contains("Version: 1.2.3\n"), "{text}");
    }
}
