//! `cert revoke` writes what a node reads. The server's tests cover what happens to connections.

use std::fs;

use phalanx_server::config::TlsSection;
use phalanx_server::net::tls::Tls;

use crate::commands::Shell;

#[test]
fn the_list_only_grows_and_takes_only_certificates_of_its_ca() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let shell = Shell { servers: String::new(), contexts: dir.join("contexts.toml") };
    let cert = |line: &str| shell.run(&format!("cert {line} --dir {}", dir.display()));
    let load = |name: &str| {
        let section = TlsSection {
            ca: dir.join("ca.pem"),
            certificate: dir.join(format!("{name}.pem")),
            key: dir.join(format!("{name}.key")),
            crl: dir.join("crl.pem"),
            ..TlsSection::default()
        };
        Tls::load(&section, true).map(drop).map_err(|error| error.to_string())
    };
    for line in ["ca", "node one", "node two", "client ann"] {
        cert(line).ok();
    }
    assert!(load("one").expect_err("the list is missing").starts_with("tls.crl"));
    assert!(cert("revoke").ok().contains("0 revoked"));
    load("one").expect("the list is empty");
    cert("revoke one").ok();
    cert(&format!("revoke {}/ann.pem", dir.display())).ok();
    assert!(cert("revoke ann").ok().contains("2 revoked"));
    assert!(load("one").expect_err("it is revoked").contains("revokes it"));

    shell.run(&format!("cert ca --dir {}/other", dir.display())).ok();
    shell.run(&format!("cert client crl --dir {}/other", dir.display())).ok();
    cert("client crl").fails(2, &["is a revocation list"]);
    cert("revoke other/ca").fails(1, &["has not signed"]);
    cert("revoke ca").fails(1, &["cannot revoke itself"]);
    cert("revoke two nobody").fails(1, &["nobody.pem"]);
    load("two").expect("a failed command changes nothing");
    cert("node one").ok();
    load("one").expect("only the old certificate of this name is revoked");

    fs::write(dir.join("crl.pem"), "damaged").expect("a file");
    cert("revoke two").fails(1, &["crl.pem"]);
    assert!(load("two").expect_err("the list is damaged").starts_with("tls.crl"));
}
