//! HTTPS and WSS.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use chaos_tests::live::options::zmesh;
use chaos_tests::live::running::Program;
use chaos_tests::live::{Mesh, wait};

use super::root;

/// Writes NAME.crt and NAME.key, with the command of the manual.
pub(super) fn certify(folder: &Path, name: &str) {
    let flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=zmesh \
                 -addext subjectAltName=IP:127.0.0.1";
    openssl(
        folder,
        &format!("{flags} -days 2 -out {name}.crt -keyout {name}.key"),
    );
}

fn openssl(folder: &Path, words: &str) {
    let mut command = Command::new("openssl");
    command.args(words.split(' '));
    assert!(
        command
            .current_dir(folder)
            .output()
            .unwrap()
            .status
            .success()
    );
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into()
}

#[test]
fn a_certificate_serves_https_and_wss_and_is_reloaded() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_string();
    let install = |from: &str, to: &str| fs::copy(path(from), path(to)).unwrap();
    ["old", "new"]
        .iter()
        .for_each(|it| certify(folder.path(), it));
    install("old.crt", "crt");
    install("old.key", "key");
    let mesh = Mesh::start_with(1, &["--tls-cert", &path("crt"), "--tls-key", &path("key")]);
    let node = &mesh.nodes[0];
    node.logged("the TLS certificate expires soon");
    let checked = crate::jobs::run(node, &["check"]);
    let warning = b"ZMESH WARNING - the TLS certificate of n1 expires within 48 hours";
    assert!(checked.stdout.starts_with(warning), "{checked:?}");
    let status = |trusted: &str| {
        let words = ["status", "--node", &node.client, "--tls-ca", &path(trusted)];
        zmesh().args(words).output().unwrap()
    };
    assert!(
        status("old.crt").status.success(),
        "{:?}",
        status("old.crt")
    );
    assert!(
        stderr(&status("new.crt")).contains("--tls-ca"),
        "{:?}",
        status("new.crt")
    );

    let mut command = Command::new("node");
    command.arg(root().join("chaos-tests/clients/jszmq.mjs"));
    command.args([0, 1].map(|_| format!("wss://{}", node.client)));
    command.env("NODE_EXTRA_CA_CERTS", path("old.crt"));
    assert_eq!(Program::start(command).read_line(), "news 1000000 end");

    install("new.crt", "crt");
    node.signal("HUP");
    node.logged("must be the key of the first certificate");
    assert!(status("old.crt").status.success());
    install("new.key", "key");
    node.signal("HUP");
    node.logged("has new settings");
    assert!(status("new.crt").status.success());
}

#[test]
fn https_without_a_certificate_names_the_settings() {
    let mesh = Mesh::start(1);
    let address = format!("https://{}", mesh.nodes[0].client);
    let output = zmesh()
        .args(["status", "--node", &address])
        .output()
        .unwrap();
    assert!(stderr(&output).contains("--tls-cert"), "{output:?}");
    mesh.nodes[0].logged("--tls-cert");
}

#[test]
fn a_trusted_certificate_still_needs_its_name_and_date() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_string();
    certify(folder.path(), "ca");
    let issued = "req -x509 -key ca.key -CA ca.crt -CAkey ca.key -subj /CN=node \
                  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    for (words, trusted, error) in [
        (issued, "ca.crt", None),
        (
            "req -x509 -key ca.key -subj /CN=other",
            "crt",
            Some("use a name"),
        ),
        (
            "x509 -in ca.crt -signkey ca.key -days 0",
            "crt",
            Some("renew"),
        ),
    ] {
        openssl(folder.path(), &format!("{words} -out crt"));
        let flags = ["--tls-cert", &path("crt"), "--tls-key", &path("ca.key")];
        let (mesh, trusted) = (Mesh::start_with(1, &flags), path(trusted));
        wait::until_true(words, || {
            let output = crate::jobs::run(&mesh.nodes[0], &["status", "--tls-ca", &trusted]);
            error.map_or(output.status.success(), |it| stderr(&output).contains(it))
        });
    }
}
