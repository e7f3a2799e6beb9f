//! End-to-end tests of `conflux tls init`.

use std::fs;

use crate::common::{Ran, TestDir, conflux};
use conflux::channel::tcp::TlsFiles;

fn init(tls: &TestDir, names: &str) -> Ran {
    conflux(&["tls", "init", &tls.path(""), "--names", names], "")
}

fn files(tls: &TestDir, stem: &str) -> TlsFiles {
    TlsFiles::new(tls.path(&format!("{stem}.pem")), tls.path(&format!("{stem}-key.pem")), tls.path("ca.pem"))
}

#[test]
fn each_node_gets_its_files_and_a_command() {
    let tls = TestDir::new("tls-init");
    let ran = init(&tls, "a,b,Node C").ended_with(0);
    assert_eq!(
        tls.names(""),
        ["Node%20C-key.pem", "Node%20C.pem", "a-key.pem", "a.pem", "b-key.pem", "b.pem", "ca-key.pem", "ca.pem"]
    );
    for (name, stem) in [("a", "a"), ("b", "b"), ("Node C", "Node%20C")] {
        files(&tls, stem).check(name).expect("they are good for the node");
        let error = files(&tls, stem).check("other").expect_err("they are another node's").to_string();
        assert!(error.contains("must have the DNS name other"), "{error}");
    }
    let commands: Vec<_> = ran.stdout.lines().filter(|line| line.contains("conflux node")).collect();
    assert_eq!(commands.len(), 3, "{}", ran.stdout);
    let expected = format!(
        "  conflux node app.js --id b --data data/b --listen tcp://127.0.0.1:7002 --peers 'a=127.0.0.1:7001,Node C=127.0.0.1:7003' \
         --tls-cert {0}b.pem --tls-key {0}b-key.pem --tls-ca {0}ca.pem",
        tls.path("")
    );
    assert_eq!(commands[1], expected);
}

#[cfg(unix)]
#[test]
fn only_the_owner_can_read_keys() {
    use std::os::unix::fs::PermissionsExt;
    let tls = TestDir::new("tls-modes");
    init(&tls, "a").ended_with(0);
    for name in tls.names("").iter().filter(|name| name.ends_with("-key.pem")) {
        let mode = fs::metadata(tls.path(name)).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
}

#[test]
fn an_existing_authority_signs_new_nodes_without_overwriting() {
    let tls = TestDir::new("tls-more");
    init(&tls, "a,b").ended_with(0);
    let ca = tls.read("ca.pem");
    let key = tls.read("a-key.pem");
    init(&tls, "a,c").refused_with(&["a.pem, ", "a-key.pem: already exists and is never overwritten"]);
    assert!(!tls.0.join("c.pem").exists());
    init(&tls, "c").ended_with(0);
    assert_eq!((tls.read("ca.pem"), tls.read("a-key.pem")), (ca, key));
    files(&tls, "c").check("c").expect("it is signed by the same authority");
}

#[test]
fn invalid_arguments_are_refused_and_leave_no_files() {
    let tls = TestDir::new("tls-refused");
    init(&tls, "a,a").refused_with(&["a.pem would be written twice"]);
    init(&tls, "ca").refused_with(&["ca.pem would be written twice"]);
    init(&tls, "a,a-key").refused_with(&["a-key.pem would be written twice"]);
    init(&tls, "a,").refused_with(&["--names", "1 to 256 bytes"]);
    conflux(&["tls", "init"], "").refused_with(&["--names"]);
    assert!(tls.names("").is_empty());

    tls.write("ca.pem", "lost its key");
    init(&tls, "a").refused_with(&["ca-key.pem: missing, although", "ca.pem exists"]);
    let key = tls.write("ca-key.pem", "no key");
    #[cfg(unix)]
    fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("it is ours");
    init(&tls, "a").refused_with(&["ca-key.pem: no line in it begins with -----BEGIN PRIVATE KEY-----"]);

    // The key of another authority.
    let one = TestDir::new("tls-one");
    let other = TestDir::new("tls-other");
    init(&one, "a").ended_with(0);
    init(&other, "a").ended_with(0);
    fs::copy(one.path("ca-key.pem"), other.path("ca-key.pem")).expect("both are there");
    init(&other, "b").refused_with(&["b.pem", "ca.pem"]);
    assert_eq!(other.names(""), ["a-key.pem", "a.pem", "ca-key.pem", "ca.pem"]);
}
