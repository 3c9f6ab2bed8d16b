"""`zmesh sub --cursor-file`."""

from lab import Lab, LocalNode, Process, until

from .reader import RULES, publish


def sub(node: LocalNode, arguments: str) -> Process:
    script = f'exec "$0" sub --node={node.address} --cursor-file=cursor {arguments}'
    return node.lab.start("sub", ["sh", "-c", script, node.lab.zmesh])


def outcome(process: Process) -> tuple[int, list[str]]:
    return process.wait(), [it.split("\t")[1] for it in process.lines]


def test_each_run_resumes_after_the_last_written_message(lab: Lab) -> None:
    node = LocalNode(lab, "a", *RULES)
    publish(node, "log", "old")
    first = sub(node, "log --from-now")
    until("the start", lambda: "subscribed" in first.errors())
    first.popen.terminate()
    assert outcome(first) == (0, [])
    publish(node, "log", "1", "2", "3")
    assert outcome(sub(node, "log --from-now --count=1")) == (0, ["1"])
    assert outcome(sub(node, "log > /dev/full")) == (2, [])
    running = sub(node, "log")
    until("the messages", lambda: len(running.lines) >= 2)
    running.popen.terminate()
    assert outcome(running) == (0, ["2", "3"])
    publish(node, "log", "4")
    assert outcome(sub(node, "log --count=1")) == (0, ["4"])


def test_a_mistake_leaves_the_file_as_it_is(lab: Lab) -> None:
    node, file = LocalNode(lab, "a", *RULES), lab.folder / "cursor"
    for content, topics, text in [
        ("my notes\n", "log", "contains no cursor"),
        ("00ff\n", "log", "cursor"),
        ("", "plain.", "not to a prefix"),
        ("", "log last", "exactly one"),
    ]:
        file.write_text(content)
        process = sub(node, topics)
        assert process.wait() == 2 and text in process.errors()
        assert file.read_text() == content
