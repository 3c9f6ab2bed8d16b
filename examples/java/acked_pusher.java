// Pushes each line of its input into the queue "downloads", and loses none when nodes fail.
// It exits with 0 when all are acked. Run a mesh (`zmesh dev`) and job_worker, then:
//   echo http://127.0.0.1:5555/metrics |
//     java -cp 'target/dependency/*' acked_pusher.java [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import java.util.regex.Pattern;
import org.zeromq.SocketType;
import org.zeromq.ZMQ;
import org.zeromq.ZMQException;

class AckedPusher {
    static final String QUEUE = "downloads";
    static final int WINDOW = 100; // the most unacked tasks
    static final int TICK_MS = 500;
    // A node that is not ready or does not answer for this long is given up.
    static final int SILENCE_MS = 3000;

    // The mesh deduplicates by this name and the task's id, which is the number of its line.
    static final String name = UUID.randomUUID().toString();
    static final ZMQ.Context context = ZMQ.context(1);
    static final BlockingQueue<String> input = new ArrayBlockingQueue<>(WINDOW);
    static final Map<String, String> unacked = new LinkedHashMap<>();
    static ZMQ.Curve.KeyPair ownKeys; // the same for all nodes
    static volatile boolean hasInputEnded;
    static long lines;

    public static void main(String[] args) {
        var nodes = args.length > 0
            ? List.of(args)
            : List.of("tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575");
        var reader = new Thread(AckedPusher::read);
        reader.setDaemon(true);
        reader.start();
        for (int turn = 0; !isFinished(); turn++) {
            var node = nodes.get(turn % nodes.size());
            try (var socket = connect(node)) {
                pushAt(node, socket);
            }
        }
    }

    static void read() {
        try (var reader = new BufferedReader(new InputStreamReader(System.in, ZMQ.CHARSET))) {
            for (String line; (line = reader.readLine()) != null; ) input.put(line);
            hasInputEnded = true;
        } catch (IOException | InterruptedException error) {
            fail(error.toString());
        }
    }

    static boolean isFinished() {
        return hasInputEnded && input.isEmpty() && unacked.isEmpty();
    }

    // Uses one node, until all tasks are acked or the node fails.
    static void pushAt(String node, ZMQ.Socket socket) {
        var toResend = new HashSet<>(unacked.keySet());
        boolean isReady = false;
        long heardAt = now(), tickAt = now();
        send(socket, "$zmesh.notices");
        while (!isFinished() && now() - heardAt < SILENCE_MS) {
            if (isReady && now() >= tickAt) {
                tickAt = now() + TICK_MS;
                // In order, because a full queue refuses all tasks until its first refused one
                // comes again.
                for (var id : unacked.keySet()) if (toResend.remove(id)) push(socket, id);
                send(socket, "$zmesh.sync", "ping");
            }
            while (isReady && unacked.size() < WINDOW && !input.isEmpty()) {
                var id = String.valueOf(++lines);
                unacked.put(id, input.remove());
                push(socket, id);
            }
            var message = receive(socket);
            if (message.isEmpty()) continue;
            switch (message.get(0)) {
                case "$zmesh.notice" -> {
                    System.err.println(node + " is " + message.get(1));
                    switch (message.get(1)) {
                        case "leaving", "closed" -> { return; }
                        case "ready" -> isReady = true;
                        case "unreachable" -> isReady = false;
                    }
                }
                case "$zmesh.pushed" -> {
                    var id = message.get(1);
                    if (unacked.remove(id) != null) System.out.println("pushed " + id);
                }
                case "$zmesh.error" -> {
                    String code = message.get(1), text = message.get(2), id = message.get(3);
                    if (!code.equals("busy") && !code.equals("timeout")) fail(code + ": " + text);
                    if (toResend.isEmpty()) System.err.println(code + ": " + text);
                    toResend.add(id);
                }
            }
            if (isReady) heardAt = now();
        }
    }

    static void push(ZMQ.Socket socket, String id) {
        send(socket, "$zmesh.push", id, QUEUE, unacked.get(id));
    }

    static ZMQ.Socket connect(String node) {
        System.err.println("connecting to " + node);
        var socket = context.socket(SocketType.DEALER);
        socket.setIdentity(name.getBytes(ZMQ.CHARSET));
        socket.setReconnectIVL(-1); // a hidden reconnect would lose the notices and the open pushes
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
