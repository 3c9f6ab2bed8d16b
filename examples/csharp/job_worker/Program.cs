// Downloads the URLs in the queue "downloads". Its jobs can take any time, and go on when nodes
// fail. After SIGTERM or Ctrl-C, it finishes them and exits. Run a mesh (`zmesh dev`), then:
//   dotnet run --project job_worker [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.RegularExpressions;
using NetMQ;
using NetMQ.Sockets;

const string Queue = "downloads";
const int Credit = 4; // jobs at a time
const int TickMs = 500; // must be well below the queue's `time`
const int SilenceMs = 3000; // a node that is not ready or does not answer this long is given up
const int KeptAcks = 100; // a node that dies can lose the last acks, so the next gets them again

var http = new HttpClient { Timeout = Timeout.InfiniteTimeSpan };

// Put your job here. It runs in the thread pool, and can run twice.
async Task Download(string id, string url, CancellationToken cancellation)
{
    var body = await http.GetByteArrayAsync(url, cancellation);
    Console.WriteLine($"{id} {url}: {body.Length} bytes");
}

var jobs = new Dictionary<string, Job>(); // by the id without its redelivery mark
var outcomes = new ConcurrentQueue<Outcome>();
var acks = new Queue<string>();
var stop = new CancellationTokenSource();
var serverKey = ReadServerKey();
var ownKeys = new NetMQCertificate(); // the same for all nodes

using var sigterm = PosixSignalRegistration.Create(PosixSignal.SIGTERM, HandleSignal);
using var sigint = PosixSignalRegistration.Create(PosixSignal.SIGINT, HandleSignal);
string[] nodes = args.Length > 0
    ? args
    : ["tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"];
for (int turn = 0, lastTries = 0; ; turn++)
{
    var isConfirmed = WorkAt(nodes[turn % nodes.Length]);
    if (stop.IsCancellationRequested && jobs.Count == 0)
    {
        if (isConfirmed)
            break;
        if (++lastTries > nodes.Length)
            Fail("no node has confirmed the last acks");
    }
}

void HandleSignal(PosixSignalContext signal)
{
    signal.Cancel = true; // the process goes on
    stop.Cancel();
}

// Uses one node until it fails or leaves, or the worker stops. Returns whether the node has
// confirmed that it has all reports, and sends no more tasks.
bool WorkAt(string node)
{
    using var socket = Connect(node);
    bool isReady = false, isLeaving = false, isRegistered = false;
    long heardAt = Now(), tickAt = 0;
    var changes = 0; // counts the starts and ends of jobs, so that an outdated sync is recognized
    Send(socket, "$zmesh.notices");
    foreach (var id in acks)
        Send(socket, "$zmesh.done", id);
    while (Now() - heardAt < SilenceMs)
    {
        var isEnding = stop.IsCancellationRequested || isLeaving;
        if (isReady && (Now() >= tickAt || (isEnding && isRegistered)))
        {
            tickAt = Now() + TickMs;
            // These reports keep the tasks, and claim those that came from another node.
            foreach (var job in jobs.Values)
                Send(socket, "$zmesh.working", job.Id);
            isRegistered = Register(socket, isRegistered, isEnding);
            Send(socket, "$zmesh.sync", isEnding ? $"{changes}" : "ping");
        }
        for (; outcomes.TryDequeue(out var outcome); changes++)
            Finish(socket, outcome);
        List<string>? message = null;
        if (!socket.TryReceiveMultipartStrings(TimeSpan.FromMilliseconds(50), ref message))
            continue;
        switch (message)
        {
            case ["$zmesh.notice", var state, ..]:
                Console.Error.WriteLine($"{node} is {state}");
                if (state == "closed")
                    return false;
                if (state == "leaving")
                    isLeaving = true;
                if (state is "ready" or "unreachable")
                    isReady = state == "ready";
                break;
            case ["$zmesh.synced", var id, ..]:
                if (id == $"{changes}" && (isLeaving || jobs.Count == 0))
                    return true;
                break;
            case ["$zmesh.error", var code, var text, var id, ..]:
                HandleError(socket, code, text, id);
                break;
            case [var id, .. var body]:
                Start(id, string.Concat(body));
                Send(socket, "$zmesh.working", id);
                changes++;
                break;
        }
        if (isReady)
            heardAt = Now();
    }
    return false;
}

// Returns whether the worker is registered now.
bool Register(DealerSocket socket, bool isRegistered, bool isEnding)
{
    if (isEnding && isRegistered)
    {
        Send(socket, "$zmesh.unwork", Queue);
        return false;
    }
    if (!isEnding && jobs.Count < Credit)
    {
        Send(socket, "$zmesh.work", Queue, $"{Credit}");
        return true;
    }
    return isRegistered;
}

void Start(string id, string url)
{
    if (jobs.TryGetValue(WithoutMark(id), out var running))
    {
        running.Id = id; // a redelivery: the job goes on, with the new mark
        return;
    }
    var job = jobs[WithoutMark(id)] = new Job { Id = id };
    Task.Run(async () =>
    {
        try
        {
            await Download(id, url, job.Cancellation.Token);
            outcomes.Enqueue(new Outcome(job, null));
        }
        catch (Exception error)
        {
            outcomes.Enqueue(new Outcome(job, error.Message));
        }
    });
}

void Finish(DealerSocket socket, Outcome outcome)
{
    var (job, failure) = outcome;
    if (jobs.GetValueOrDefault(WithoutMark(job.Id)) != job)
        return; // its time limit has ended it
    jobs.Remove(WithoutMark(job.Id));
    job.Cancellation.Cancel();
    if (failure is null)
    {
        acks.Enqueue(job.Id);
        if (acks.Count > KeptAcks)
            acks.Dequeue();
        Send(socket, "$zmesh.done", job.Id);
    }
    else
    {
        Console.Error.WriteLine($"{job.Id} has failed: {failure}");
        Send(socket, "$zmesh.failed", job.Id, failure); // only once, because each uses an attempt
    }
}

void HandleError(DealerSocket socket, string code, string text, string id)
{
    if (code == "denied")
        Fail($"{code}: {text}");
    if (code == "time_limit" && jobs.TryGetValue(WithoutMark(id), out var job) && job.Id == id)
        Finish(socket, new Outcome(job, code));
    else
        Console.Error.WriteLine($"{code}: {text}");
}

static string WithoutMark(string id) => id.Split('.')[0];

DealerSocket Connect(string node)
{
    Console.Error.WriteLine($"connecting to {node}");
    var socket = new DealerSocket();
    // A hidden reconnect would lose the notices and the last acks.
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

class Job
{
    public required string Id { get; set; }
    public CancellationTokenSource Cancellation { get; } = new();
}

record Outcome(Job Job, string? Failure);
