//! Runs the programs of the manual unchanged, before and after a restart of their nodes. Each test
//! has a network namespace, so its nodes can have the ports of `zmesh dev`.

use chaos_tests::live::language::{python, python_with_libraries};
use chaos_tests::live::namespace::Namespace;
use chaos_tests::live::options::{self, Options, zmesh};
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Node, wait};
use std::fs;
use std::process::Command;
use tempfile::TempDir;
use zmesh_tidy::{blocks, files, root};

/// The client ports of the nodes of `zmesh dev`.
const PORTS: [u16; 3] = [5555, 5565, 5575];
const KEY: &str = "mesh.key_secret";

/// Three nodes, and the folder in which the user works.
struct Desk {
    nodes: Vec<Node>,
    folder: TempDir,
    has_key: bool,
}

fn block(page: &str, language: &str, index: usize) -> String {
    let text = fs::read_to_string(root().join(page)).unwrap();
    let block = blocks(&text, language).nth(index);
    block.unwrap_or_else(|| panic!("{page} has no {language} block {index}"))
}

fn in_namespace(test: impl FnOnce() + Send) {
    let namespace = Namespace::new();
    namespace.run("ip", &["link", "set", "lo", "up"], "");
    namespace.inside(test);
}

/// Runs a test at nodes with these settings.
fn at_nodes(settings: [&str; 3], has_key: bool, test: impl FnOnce(&mut Desk) + Send) {
    in_namespace(|| {
        let mut desk = Desk::new(has_key);
        desk.start_nodes(settings);
        test(&mut desk);
    });
}

fn at_dev(test: impl FnOnce(&mut Desk) + Send) {
    at_nodes([""; 3], false, test);
}

impl Desk {
    fn new(has_key: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let desk = Self {
            nodes: Vec::new(),
            folder,
            has_key: false,
        };
        assert!(desk.zmesh("key mesh").is_some());
        Self { has_key, ..desk }
    }

    fn start_nodes(&mut self, settings: [&str; 3]) {
        for (port, settings) in PORTS.into_iter().zip(settings) {
            let file = self.write(&format!("{port}.toml"), settings);
            let mut options = Options::new(&format!("n{port}"), "dev")
                .at("127.0.0.1", [port, port + 1, port + 2])
                .flags(&["--config", &file]);
            for other in PORTS.iter().filter(|it| **it != port) {
                options = options.seed(&format!("127.0.0.1:{}", other + 1));
            }
            if self.has_key {
                options = options.flags(&["--key", self.folder.path().join(KEY).to_str().unwrap()]);
            }
            self.nodes.push(Node::spawn(options));
        }
        self.nodes.iter_mut().for_each(Node::wait_ready);
        self.wait_whole();
    }

    fn write(&self, name: &str, text: &str) -> String {
        let file = self.folder.path().join(name);
        fs::write(&file, text).unwrap();
        file.to_str().unwrap().into()
    }

    fn wait_whole(&self) {
        wait::until_true("three live members", || {
            PORTS.iter().all(|port| {
                let members = self.zmesh(&format!("members --node 127.0.0.1:{port}"));
                members.is_some_and(|it| it.matches(" alive").count() == PORTS.len())
            })
        });
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = zmesh();
        command.current_dir(&self.folder).args(arguments.split(' '));
        command.envs(self.has_key.then_some(("ZMESH_KEY", KEY)));
        command
    }

    /// The output of a command, if it succeeds.
    fn zmesh(&self, arguments: &str) -> Option<String> {
        let output = self.command(arguments).output().unwrap();
        output
            .status
            .success()
            .then(|| String::from_utf8(output.stdout).unwrap())
    }

    fn python(&self, page: &str, index: usize) -> Program {
        let mut command = python_with_libraries();
        command.env("PYTHONPATH", root().join("packaging/python/src"));
        command
            .current_dir(&self.folder)
            .args(["-Buc", &block(page, "python", index)]);
        Program::start(command)
    }

    /// Starts the example of cargo that has the code of this block.
    fn rust(&self, page: &str, index: usize) -> Program {
        let code = block(page, "rust", index);
        let examples = ["node/examples", "node/client/examples"].map(|it| files(it, ".rs"));
        let example = examples
            .iter()
            .flatten()
            .find(|it| it.text.ends_with(&code));
        let name = example
            .expect("an example with this code")
            .path
            .rsplit('/')
            .next()
            .unwrap();
        let built = options::program().with_file_name("examples");
        let mut command = Command::new(built.join(name.trim_end_matches(".rs")));
        command.current_dir(&self.folder);
        Program::start(command)
    }

    /// Runs a check, restarts the nodes in turn, and runs it again with another word.
    fn through_restarts(&mut self, check: impl Fn(&Self, &str)) {
        check(self, "before");
        for index in 0..PORTS.len() {
            let node = &mut self.nodes[index];
            node.signal("TERM");
            assert_eq!(node.wait_end(), Some(0), "{}", node.log());
            node.restart();
            self.wait_whole();
        }
        check(self, "after");
    }

    /// Repeats a command until the running program prints a line. `WORD` differs in each round.
    fn prints(&mut self, program: &Program, command: &str, line: &str) {
        self.through_restarts(|desk, word| {
            let line = line.replace("WORD", word);
            wait::until_true(&line, || {
                desk.zmesh(&command.replace("WORD", word));
                program.lines().any(|it| it == line)
            });
        });
    }

    /// Repeats a command until it prints a text.
    fn answers(&mut self, command: &str, text: &str) {
        self.through_restarts(|desk, _| {
            wait::until_true(text, || {
                desk.zmesh(command).is_some_and(|it| it.contains(text))
            });
        });
    }
}

#[test]
fn every_program_of_the_manual_has_a_test() {
    let tests = include_str!("manual.rs");
    let pages = files("", ".md").into_iter();
    let pages = pages.filter(|it| it.path == "README.md" || it.path.starts_with("docs/"));
    let mut count = 0;
    // packaging/python/tests/test_testing.py checks the blocks of that page.
    for page in pages.filter(|it| it.path != "docs/testing.md") {
        // That suite runs all blocks of its page.
        if include_str!("clients.rs").contains(&format!("suite(\"guides\").arg({:?})", page.path)) {
            continue;
        }
        for language in ["python", "rust", "js"] {
            for index in 0..blocks(&page.text, language).count() {
                let call = match language {
                    "js" => format!("block({:?}, \"js\", {index})", page.path),
                    _ => format!(".{language}({:?}, {index})", page.path),
                };
                assert!(tests.contains(&call), "no test has `{call}`");
                count += 1;
            }
        }
    }
    assert!(count > 20, "the manual was not found");
}

#[test]
fn nodes_accept_all_settings_of_the_manual() {
    in_namespace(|| {
        let desk = Desk::new(false);
        fs::create_dir(desk.folder.path().join("clients")).unwrap();
        for name in ["clients/trader", "clients/shop1", "hub", "plant"] {
            assert!(desk.zmesh(&format!("key {name}")).is_some());
        }
        for page in files("docs", ".md") {
            for settings in blocks(&page.text, "toml") {
                desk.write("zmesh.toml", &settings);
                let mut check = desk.command("node --config zmesh.toml --print-config");
                // Unlike a host, the namespace has no route that tells a node its address.
                if settings.contains("0.0.0.0") {
                    check.args(["--advertise", "a.example"]);
                }
                if settings.contains("[[client]]") || settings.contains("plain-clients") {
                    check.args(["--key", KEY, "--clients", "clients"]);
                }
                let output = check.output().unwrap();
                let error = String::from_utf8_lossy(&output.stderr);
                assert!(
                    output.status.success(),
                    "{}: {error}\n{settings}",
                    page.path
                );
            }
        }
    });
}

#[test]
fn the_programs_of_the_readme_go_on() {
    at_dev(|desk| {
        let (reader, _writer) = (desk.python("README.md", 0), desk.python("README.md", 1));
        desk.through_restarts(|desk, word| {
            let line = format!("[b'STOCK.X', b'{word}']");
            wait::until_true(&line, || {
                desk.zmesh(&format!("pub STOCK.X {word}"));
                reader.lines().any(|it| it == line)
            });
            let quotes = Program::start(desk.command("sub STOCK.AAPL --count 1"));
            assert!(quotes.read_line().starts_with("STOCK.AAPL"));
        });
    });
}

#[test]
fn the_short_programs_print_their_results() {
    at_dev(|desk| {
        desk.through_restarts(|desk, _| {
            let notices = desk.python("docs/design/clients.md", 0);
            assert_eq!(notices.read_line(), "[b'$zmesh.notice', b'ready']");
            let both = desk.python("docs/publish-subscribe.md", 0);
            assert_eq!(both.read_line(), "[b'STOCK.AAPL', b'187.32']");
            let client = desk.rust("docs/rust.md", 0);
            assert!(client.read_line().contains("187.32"));
            assert_eq!(client.read_line(), "HELLO");
        });
        assert!(desk.rust("docs/rust.md", 3).read_line().contains("hello"));
    });
}

#[test]
fn the_subscribers_go_on() {
    at_dev(|desk| {
        let mut node = Command::new("node");
        let module = block("docs/browsers.md", "js", 0);
        node.current_dir(root())
            .args(["--input-type=module", "--eval", &module]);
        let programs = [
            (Program::start(node), "STOCK.A", "STOCK.A WORD"),
            (desk.rust("docs/rust.md", 2), "STOCK.A", "STOCK.A WORD"),
            (
                desk.python("docs/browsers.md", 0),
                "USER.17.a",
                "[b'USER.17.a', b'WORD']",
            ),
            (
                desk.python("docs/groups.md", 0),
                "ORDER.new",
                "[b'ORDER.new', b'WORD']",
            ),
        ];
        desk.through_restarts(|desk, word| {
            for (program, topic, line) in &programs {
                let line = line.replace("WORD", word);
                wait::until_true(&line, || {
                    desk.zmesh(&format!("pub {topic} {word}"));
                    program.lines().any(|it| it == line)
                });
            }
        });
    });
}

#[test]
fn the_programs_for_last_values_accept_any_number_of_frames() {
    let rule = block("docs/last-values.md", "toml", 0);
    at_nodes([&rule; 3], false, |desk| {
        let program = desk.python("docs/last-values.md", 0);
        desk.nodes[0].wait_subscribed("STATE.");
        let sender = publisher(&zmq::Context::new(), desk.nodes[0].endpoint());
        let steps: [(&[&str], &str); 6] = [
            (&["STATE.a", "1"], "{b'STATE.a': [b'1']}"),
            (&["STATE.a"], "{}"),
            (&["STATE.a", "2", "3"], "{b'STATE.a': [b'2', b'3']}"),
            (&["STATE.a", ""], "{}"),
            (&["STATE.a", "4"], "{b'STATE.a': [b'4']}"),
            (&["STATE.a 5 6"], "{b'STATE.a': [b'5 6']}"),
        ];
        for (frames, state) in steps {
            sender.send_multipart(frames, 0).unwrap();
            assert_eq!(program.read_line(), state, "{frames:?}");
        }
        let mut watcher = desk.python("docs/last-values.md", 2);
        assert_eq!(watcher.read_line(), "complete: {b'STATE.a': [b'5 6']}");
        desk.through_restarts(|desk, word| {
            assert!(desk.zmesh(&format!("pub STATE.a {word} --ack")).is_some());
            let state = format!("{{b'STATE.a': [b'{word}']}}");
            wait::until_true(&state, || program.lines().any(|it| it == state));
            for reader in [
                desk.python("docs/last-values.md", 1),
                desk.python("docs/messages.md", 0),
            ] {
                assert_eq!(reader.read_line(), format!("[b'STATE.a', b'{word}']"));
            }
        });
        watcher.signal("TERM");
        assert_eq!(watcher.wait_end(), None, "it has ended before the signal");
    });
}

#[test]
fn the_acked_publisher_causes_no_duplicate_when_it_runs_again() {
    at_dev(|desk| {
        let context = zmq::Context::new();
        let listening = subscriber(&context, desk.nodes[2].endpoint(), &["fills"]);
        for _ in 0..2 {
            let program = desk.python("docs/publish-subscribe.md", 1);
            assert_eq!(
                program.read_line(),
                "[b'$zmesh.published', b'fill-17', b'1']"
            );
            desk.nodes[0].signal("TERM");
            desk.nodes[0].wait_end();
            desk.nodes[0].restart();
            desk.wait_whole();
        }
        assert!(desk.zmesh("pub fills last --ack").is_some());
        for body in ["17", "last"] {
            let received = receive_data(&listening, TIMEOUT).expect("a message");
            assert_eq!(received, ["fills", body].map(str::as_bytes));
        }
    });
}

#[test]
fn the_worker_replies_to_the_requester() {
    at_dev(|desk| {
        let _worker = desk.python("docs/request-reply.md", 0);
        desk.through_restarts(|desk, _| {
            // The reply is `no_worker` until the owner knows the worker.
            wait::until_true("a reply", || {
                desk.python("docs/request-reply.md", 1).read_line() == "[b'HELLO']"
            });
        });
    });
}

#[test]
fn the_rep_socket_serves_its_service() {
    at_dev(|desk| {
        let _worker = desk.python("docs/from-plain-zeromq.md", 1);
        desk.answers("request upper hello", "HELLO");
    });
}

#[test]
fn the_publisher_that_binds_reaches_the_mesh() {
    let endpoint = block("docs/from-plain-zeromq.md", "toml", 0);
    at_nodes([&endpoint, "", ""], false, |desk| {
        let _publisher = desk.python("docs/from-plain-zeromq.md", 0);
        desk.through_restarts(|desk, _| {
            let reader = Program::start(desk.command("sub weather --node 127.0.0.1:5575"));
            assert!(reader.read_line().contains("21.5"));
        });
    });
}

#[test]
fn unchanged_programs_work_in_a_mesh_with_a_key() {
    let endpoints = block("docs/from-plain-zeromq.md", "toml", 2);
    let (requester, server) = endpoints.split_at(endpoints.rfind("[[endpoint]]").unwrap());
    at_nodes([requester, server, ""], true, |desk| {
        let start = |code: &str| {
            let mut command = Command::new(python());
            command.args([
                "-uc",
                &format!("import zmq; context = zmq.Context()\n{code}"),
            ]);
            Program::start(command)
        };
        let _server = start(
            "s = context.socket(zmq.REP); s.bind('tcp://127.0.0.1:6002')\n\
             while True: s.send(s.recv().upper())",
        );
        desk.through_restarts(|_, word| {
            let requester = start(&format!(
                "s = context.socket(zmq.REQ); s.connect('tcp://127.0.0.1:6001')\n\
                 s.send(b'{word}'); print(s.recv_string())"
            ));
            assert_eq!(requester.read_line(), word.to_uppercase());
        });
    });
}

#[test]
fn the_worker_finishes_its_tasks() {
    at_dev(|desk| {
        let program = desk.python("docs/work-queues.md", 0);
        assert_eq!(program.read_line(), "[b'cat.jpg']");
        desk.prints(&program, "push thumbs WORD --ack", "[b'WORD']");
        wait::until_true("the end of the tasks", || {
            desk.nodes[0]
                .queues()
                .iter()
                .all(|it| it.ready + it.given == 0)
        });
    });
}

#[test]
fn the_worker_of_pyzmesh_gets_tasks() {
    at_dev(|desk| {
        let program = desk.python("docs/python.md", 0);
        assert_eq!(program.read_line(), "[b'cat.jpg']");
        desk.prints(&program, "push thumbs WORD --ack", "[b'WORD']");
    });
}

#[test]
fn the_asyncio_worker_finishes_its_job_at_sigterm() {
    at_dev(|desk| {
        let mut program = desk.python("docs/python.md", 1);
        assert!(desk.zmesh("push payments 17 --ack").is_some());
        assert_eq!(program.read_line(), "begun");
        program.signal("TERM");
        assert_eq!(program.read_line(), "finished");
        assert_eq!(program.wait_end(), Some(0));
    });
}

#[test]
fn the_programs_with_a_key_go_on() {
    at_nodes([""; 3], true, |desk| {
        let (reader, worker) = (
            desk.python("docs/security.md", 0),
            desk.rust("docs/rust.md", 1),
        );
        desk.through_restarts(|desk, word| {
            assert!(desk.zmesh(&format!("push thumbs {word} --ack")).is_some());
            wait::until_true(word, || worker.lines().any(|it| it == word));
            let line = format!("[b'STOCK.A', b'{word}']");
            wait::until_true(&line, || {
                desk.zmesh(&format!("pub STOCK.A {word}"));
                reader.lines().any(|it| it == line)
            });
        });
    });
}

#[test]
fn the_subscriber_at_two_nodes_survives_the_loss_of_one() {
    at_dev(|desk| {
        let program = desk.python("docs/failover.md", 0);
        desk.prints(&program, "pub STOCK.A WORD", "[b'STOCK.A', b'WORD']");
        for node in &desk.nodes[1..] {
            node.wait_subscribed("STOCK.");
        }
        desk.nodes[1].kill();
        assert!(desk.zmesh("pub STOCK.B 2").is_some());
        // A takeover can repeat the last messages.
        assert_eq!(
            program.read_line_except("[b'STOCK.A'"),
            "[b'STOCK.B', b'2']"
        );
    });
}
