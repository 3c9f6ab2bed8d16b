//! Key files of a mesh and its clients, and functions to connect clients with them.

use std::fs;
use std::process::{Command, Output};

use chaos_tests::live::keys::{quoted, write_secret};
use chaos_tests::live::language::python;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::{Client, Language, Mesh, Node, http};
use tempfile::TempDir;
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;

/// The key files of a mesh, with a folder for the public keys of clients.
pub(crate) struct Keys {
    folder: TempDir,
}

/// All tests of this file use the same mesh key, because their process has one password for HTTP.
const MESH: [u8; 32] = [7; 32];

impl Keys {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let pair = KeyPair::of_secret(MESH);
        http::use_password(&http_token(&pair));
        write_secret(&folder.path().join("mesh.key_secret"), &pair);
        fs::write(folder.path().join("mesh.key"), pair.public_file()).unwrap();
        fs::create_dir(folder.path().join("clients")).unwrap();
        Self { folder }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        let path = self.folder.path().join(name);
        path.to_str().expect("UTF-8").into()
    }

    /// Creates the key pair of a client with `zmesh`, and makes it known to the nodes. Returns the
    /// keys for the socket.
    pub(crate) fn client(&self, name: &str) -> [String; 3] {
        let made = run(&["key", &self.path(&format!("clients/{name}"))]);
        assert!(made.status.success(), "{made:?}");
        self.read(name)
    }

    /// Creates the key pair of a client with pyzmq, and makes it known to the nodes.
    pub(crate) fn client_of_pyzmq(&self, name: &str) -> [String; 3] {
        let make = "import sys, zmq.auth; zmq.auth.create_certificates(*sys.argv[1:])";
        let made = Command::new(python())
            .args(["-c", make, &self.path("clients"), name])
            .status();
        assert!(made.is_ok_and(|status| status.success()));
        self.read(name)
    }

    fn read(&self, name: &str) -> [String; 3] {
        let mesh = fs::read_to_string(self.path("mesh.key")).unwrap();
        let own = fs::read_to_string(self.path(&format!("clients/{name}.key_secret"))).unwrap();
        [
            quoted(&mesh, "public-key"),
            quoted(&own, "public-key"),
            quoted(&own, "secret-key"),
        ]
    }

    pub(crate) fn mesh(&self, flags: &[&str]) -> Mesh {
        let (key, clients) = (self.path("mesh.key_secret"), self.path("clients"));
        let common = ["--key", &key, "--clients", &clients];
        Mesh::start_with(3, &[&common, flags].concat())
    }
}

/// The bytes of a short frame in the output of a client program.
pub(crate) fn bytes(token: &str) -> Vec<u8> {
    let digits = token.as_bytes().as_chunks::<2>().0.iter();
    let byte = |pair: &[u8; 2]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.map(byte).collect()
}

pub(crate) fn run(arguments: &[&str]) -> Output {
    zmesh().args(arguments).output().expect("it runs")
}

pub(crate) fn connect(language: Language, kind: &str, node: &Node, keys: &[String; 3]) -> Client {
    connect_to(language, kind, &[&node.endpoint()], keys)
}

/// Starts a client with keys that connects to several endpoints.
pub(crate) fn connect_to(
    language: Language,
    kind: &str,
    endpoints: &[&str],
    keys: &[String; 3],
) -> Client {
    let keys = [&keys[0][..], &keys[1], &keys[2]];
    Client::secured(language, kind, endpoints, keys)
}
