// Pushes each line of its input into the queue "downloads", and loses none when nodes fail.
// It exits with 0 when all are acked. Run a mesh (`zmesh dev`) and job_worker, then:
//   echo http://127.0.0.1:5555/metrics | dotnet run --project acked_pusher [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
using System.Collections.Concurrent;
using System.Text;
using System.Text.RegularExpressions;
using NetMQ;
using NetMQ.Sockets;

const string Queue = "downloads";
const int Window = 100; // the most unacked tasks
const int TickMs = 500;
const int SilenceMs = 3000; // a node that is not ready or does not answer this long is given up

// The mesh deduplicates by this name and the task's id, which is the number of its line.
var name = Encoding.UTF8.GetBytes(Guid.NewGuid().ToString());
var input = new BlockingCollection<string>(Window);
var unacked = new SortedDictionary<long, string>();
long lines = 0;
var serverKey = ReadServerKey();
var ownKeys = new NetMQCertificate(); // the same for all nodes

new Thread(Read) { IsBackground = true }.Start();
string[] nodes = args.Length > 0
    ? args
    : ["tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"];
for (var turn = 0; !IsFinished(); turn++)
    PushAt(nodes[turn % nodes.Length]);

void Read()
{
    while (Console.ReadLine() is { } line)
        input.Add(line);
    input.CompleteAdding();
}

bool IsFinished() => input.IsCompleted && unacked.Count == 0;

// Uses one node, until all tasks are acked or the node fails.
void PushAt(string node)
{
    using var socket = Connect(node);
    void Push(long id) => Send(socket, "$zmesh.push", $"{id}", Queue, unacked[id]);
    var toResend = unacked.Keys.ToHashSet();
    var isReady = false;
    long heardAt = Now(), tickAt = 0;
    Send(socket, "$zmesh.notices");
    while (!IsFinished() && Now() - heardAt < SilenceMs)
    {
        if (isReady && Now() >= tickAt)
        {
            tickAt = Now() + TickMs;
            // In order, because a full queue refuses all tasks until its first refused one
            // comes again.
            foreach (var id in unacked.Keys.Where(toResend.Remove))
                Push(id);
            Send(socket, "$zmesh.sync", "ping");
        }
        while (isReady && unacked.Count < Window && input.TryTake(out var line))
        {
            unacked[++lines] = line;
            Push(lines);
        }
        List<string>? message = null;
        if (!socket.TryReceiveMultipartStrings(TimeSpan.FromMilliseconds(50), ref message))
            continue;
        switch (message)
        {
            case ["$zmesh.notice", var state, ..]:
                Console.Error.WriteLine($"{node} is {state}");
                if (state is "leaving" or "closed")
                    return;
                if (state is "ready" or "unreachable")
                    isReady = state == "ready";
                break;
            case ["$zmesh.pushed", var id, ..]:
                if (unacked.Remove(long.Parse(id)))
                    Console.WriteLine($"pushed {id}");
                break;
            case ["$zmesh.error", var code, var text, var id, ..]:
                if (code is not ("busy" or "timeout"))
                    Fail($"{code}: {text}");
                if (toResend.Count == 0)
                    Console.Error.WriteLine($"{code}: {text}");
                toResend.Add(long.Parse(id));
                break;
        }
        if (isReady)
            heardAt = Now();
    }
}

DealerSocket Connect(string node)
{
    Console.Error.WriteLine($"connecting to {node}");
    var socket = new DealerSocket();
    socket.Options.Identity = name;
    // A hidden reconnect would lose the notices and the open pushes.
    socket.Options.ReconnectInterval = TimeSpan.FromMilliseconds(-1);
    socket.Options.Linger = TimeSpan.Zero;
    if (serverKey is not null)
    {
        socket.Options.CurveServerCertificate = serverKey;
        socket.Options.CurveCertificate = ownKeys;
    }
    try
    {
        socket.Connect(node);
    }
    catch (System.Net.Sockets.SocketException error)
    {
        Console.Error.WriteLine(error.Message); // the name of a host that is down can be unknown
    }
    return socket;
}

// Returns null if the mesh has no key.
static NetMQCertificate? ReadServerKey()
{
    var file = Environment.GetEnvironmentVariable("ZMESH_SERVER_KEY");
    if (string.IsNullOrEmpty(file))
        return null;
    try
    {
        var key = Regex.Match(File.ReadAllText(file), @"public-key\s*=\s*""(.{40})""");
        if (key.Success)
            return NetMQCertificate.FromPublicKey(key.Groups[1].Value);
        Console.Error.WriteLine($"{file} contains no public key");
    }
    catch (Exception error)
    {
        Console.Error.WriteLine($"{file}: {error.Message}");
    }
    Environment.Exit(1);
    return null;
}

// A send fails only if the connection has ended. The silence then leads to the next node.
static void Send(DealerSocket socket, params string[] frames) =>
    socket.TrySendMultipartMessage(new NetMQMessage(frames.Select(Encoding.UTF8.GetBytes)));

static long Now() => Environment.TickCount64;

static void Fail(string reason)
{
    Console.Error.WriteLine(reason);
    Environment.Exit(1);
}
