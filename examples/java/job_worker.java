// Downloads the URLs in the queue "downloads". Its jobs can take any time, and go on when nodes
// fail. After SIGTERM or Ctrl-C, it finishes them and exits. Run a mesh (`zmesh dev`), then:
//   mvn dependency:copy-dependencies
//   java -cp 'target/dependency/*' job_worker.java [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.regex.Pattern;
import org.zeromq.SocketType;
import org.zeromq.ZMQ;
import org.zeromq.ZMQException;

class JobWorker {
    static final String QUEUE = "downloads";
    static final int CREDIT = 4; // jobs at a time
    static final int TICK_MS = 500; // must be well below the queue's `time`
    // A node that is not ready or does not answer for this long is given up.
    static final int SILENCE_MS = 3000;
    // A node that dies can lose the last acks, so the next one gets them again.
    static final int KEPT_ACKS = 100;

    static final HttpClient http = HttpClient.newHttpClient();

    // Put your job here. It has a thread of its own, and can run twice.
    static void download(String id, String url) throws IOException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(url)).build();
        var response = http.send(request, BodyHandlers.ofByteArray());
        if (response.statusCode() >= 300) throw new IOException("status " + response.statusCode());
        System.out.println(id + " " + url + ": " + response.body().length + " bytes");
    }

    static class Job {
        String id;
        Thread thread;
    }

    record Outcome(Job job, String failure) {}

    static final ZMQ.Context context = ZMQ.context(1);
    static final Map<String, Job> jobs = new HashMap<>(); // by the id without its redelivery mark
    static final Queue<Outcome> outcomes = new ConcurrentLinkedQueue<>();
    static final Queue<String> acks = new ArrayDeque<>();
    static ZMQ.Curve.KeyPair ownKeys; // the same for all nodes
    static volatile boolean isStopping;

    public static void main(String[] args) {
        var nodes = args.length > 0
            ? List.of(args)
            : List.of("tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575");
        // After a signal, the process lives as long as this hook. Only `halt` sets its exit code.
        var exitCode = new CompletableFuture<Integer>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            isStopping = true;
            Runtime.getRuntime().halt(exitCode.join());
        }));
        try {
            work(nodes);
            exitCode.complete(0);
        } finally {
            exitCode.complete(1);
        }
    }

    static void work(List<String> nodes) {
        for (int turn = 0, lastTries = 0; ; turn++) {
            var node = nodes.get(turn % nodes.size());
            try (var socket = connect(node)) {
                boolean isConfirmed = workAt(node, socket);
                if (isStopping && jobs.isEmpty()) {
                    if (isConfirmed) return;
                    if (++lastTries > nodes.size()) fail("no node has confirmed the last acks");
                }
            }
        }
    }

    // Uses one node until it fails or leaves, or the worker stops. Returns whether the node has
    // confirmed that it has all reports, and sends no more tasks.
    static boolean workAt(String node, ZMQ.Socket socket) {
        boolean isReady = false, isLeaving = false, isRegistered = false;
        long heardAt = now(), tickAt = now();
        // Counts the starts and ends of jobs, so that an outdated sync is recognized.
        int changes = 0;
        send(socket, "$zmesh.notices");
        for (var id : acks) send(socket, "$zmesh.done", id);
        while (now() - heardAt < SILENCE_MS) {
            boolean isEnding = isStopping || isLeaving;
            if (isReady && (now() >= tickAt || (isEnding && isRegistered))) {
                tickAt = now() + TICK_MS;
                // These reports keep the tasks, and claim those that came from another node.
                for (var job : jobs.values()) send(socket, "$zmesh.working", job.id);
                isRegistered = register(socket, isRegistered, isEnding);
                send(socket, "$zmesh.sync", isEnding ? String.valueOf(changes) : "ping");
            }
            for (; !outcomes.isEmpty(); changes++) finish(socket, outcomes.remove());
            var message = receive(socket);
            if (message.isEmpty()) continue;
            switch (message.get(0)) {
                case "$zmesh.notice" -> {
                    System.err.println(node + " is " + message.get(1));
                    switch (message.get(1)) {
                        case "closed" -> { return false; }
                        case "leaving" -> isLeaving = true;
                        case "ready" -> isReady = true;
                        case "unreachable" -> isReady = false;
                    }
                }
                case "$zmesh.synced" -> {
                    boolean isCurrent = message.get(1).equals(String.valueOf(changes));
                    if (isCurrent && (isLeaving || jobs.isEmpty())) return true;
                }
                case "$zmesh.error" ->
                    handleError(socket, message.get(1), message.get(2), message.get(3));
                default -> {
                    start(message.get(0), String.join("", message.subList(1, message.size())));
                    send(socket, "$zmesh.working", message.get(0));
                    changes++;
                }
            }
            if (isReady) heardAt = now();
        }
        return false;
    }

    // Returns whether the worker is registered now.
    static boolean register(ZMQ.Socket socket, boolean isRegistered, boolean isEnding) {
        if (isEnding && isRegistered) {
            send(socket, "$zmesh.unwork", QUEUE);
            return false;
        }
        if (!isEnding && jobs.size() < CREDIT) {
            send(socket, "$zmesh.work", QUEUE, String.valueOf(CREDIT));
            return true;
        }
        return isRegistered;
    }

    static void start(String id, String url) {
        var job = jobs.computeIfAbsent(withoutMark(id), key -> new Job());
        job.id = id;
        if (job.thread != null) return; // a redelivery: the job goes on, with the new mark
        job.thread = new Thread(() -> {
            try {
                download(id, url);
                outcomes.add(new Outcome(job, null));
            } catch (Throwable error) {
                outcomes.add(new Outcome(job, error.toString()));
            }
        });
        job.thread.setDaemon(true);
        job.thread.start();
    }

    static void finish(ZMQ.Socket socket, Outcome outcome) {
        var job = outcome.job();
        if (!jobs.remove(withoutMark(job.id), job)) return; // its time limit has ended it
        job.thread.interrupt();
        if (outcome.failure() == null) {
            acks.add(job.id);
            if (acks.size() > KEPT_ACKS) acks.remove();
            send(socket, "$zmesh.done", job.id);
        } else {
            System.err.println(job.id + " has failed: " + outcome.failure());
            // Only once, because each uses an attempt.
            send(socket, "$zmesh.failed", job.id, outcome.failure());
        }
    }

    static void handleError(ZMQ.Socket socket, String code, String text, String id) {
        if (code.equals("denied")) fail(code + ": " + text);
        var job = jobs.get(withoutMark(id));
        if (code.equals("time_limit") && job != null && job.id.equals(id)) {
            finish(socket, new Outcome(job, code));
        } else {
            System.err.println(code + ": " + text);
        }
    }

    static String withoutMark(String id) {
        return id.split("\\.")[0];
    }

    static ZMQ.Socket connect(String node) {
        System.err.println("connecting to " + node);
        var socket = context.socket(SocketType.DEALER);
        socket.setReconnectIVL(-1); // a hidden reconnect would lose the notices and the last acks
        socket.setLinger(0);
        socket.setReceiveTimeOut(50);
        var keyFile = System.getenv("ZMESH_SERVER_KEY");
        if (keyFile != null) encrypt(socket, keyFile);
        try {
            socket.connect(node);
        } catch (ZMQException error) {
            System.err.println(error); // the name of a host that is down can be unknown
        }
        return socket;
    }

    static void encrypt(ZMQ.Socket socket, String keyFile) {
        try {
            var text = Files.readString(Path.of(keyFile));
            var key = Pattern.compile("public-key\\s*=\\s*\"(.{40})\"").matcher(text);
            if (!key.find()) fail(keyFile + " contains no public key");
            socket.setCurveServerKey(ZMQ.Curve.z85Decode(key.group(1)));
        } catch (IOException error) {
            fail(error.toString());
        }
        if (ownKeys == null) ownKeys = ZMQ.Curve.generateKeyPair();
        socket.setCurvePublicKey(ZMQ.Curve.z85Decode(ownKeys.publicKey));
        socket.setCurveSecretKey(ZMQ.Curve.z85Decode(ownKeys.secretKey));
    }

    // A send fails only if the connection has ended. The silence then leads to the next node.
    static void send(ZMQ.Socket socket, String... frames) {
        for (int at = 0; at < frames.length; at++) {
            int more = at + 1 < frames.length ? ZMQ.SNDMORE : 0;
            if (!socket.send(frames[at], ZMQ.DONTWAIT | more)) return;
        }
    }

    // The list is empty if nothing has arrived.
    static List<String> receive(ZMQ.Socket socket) {
        var frames = new ArrayList<String>();
        for (String frame; (frame = socket.recvStr()) != null; ) {
            frames.add(frame);
            if (!socket.hasReceiveMore()) break;
        }
        return frames;
    }

    static long now() {
        return System.nanoTime() / 1_000_000;
    }

    static void fail(String reason) {
        System.err.println(reason);
        Runtime.getRuntime().halt(1);
    }
}
