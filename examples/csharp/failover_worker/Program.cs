// Serves "risk" at two nodes, and continues when one of them dies. Run a mesh (`zmesh dev`), then:
//   dotnet run --project failover_worker [tcp://127.0.0.1:5565 tcp://127.0.0.1:5575]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
using System.Text.RegularExpressions;
using NetMQ;
using NetMQ.Sockets;

var serverKey = ReadServerKey();
var ownKeys = new NetMQCertificate(); // the same for all nodes
string[] nodes = args.Length > 0 ? args : ["tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"];
// A socket for each node, because a NetMQ socket with two would keep sending to one that hangs.
foreach (var node in nodes)
    new Thread(() => Serve(node)).Start();

void Serve(string node)
{
    using var socket = new DealerSocket();
    socket.Options.DelayAttachOnConnect = true; // queues nothing for a disconnected node
    socket.Options.HeartbeatInterval = TimeSpan.FromSeconds(2); // detects a lost host
    if (serverKey is not null)
    {
        socket.Options.CurveServerCertificate = serverKey;
        socket.Options.CurveCertificate = ownKeys;
    }
    socket.Connect(node);
    while (true)
    {
        // Repeat the registration while nothing arrives, because the node may have restarted.
        socket.SendMoreFrame("$zmesh.serve").SendMoreFrame("risk").SendFrame("10");
        List<string>? message = null;
        while (socket.TryReceiveMultipartStrings(TimeSpan.FromSeconds(1), ref message))
        {
            if (message is ["$zmesh.error", var code, var text, _])
                Console.Error.WriteLine($"{code}: {text}");
            else
                socket.SendMoreFrame(message[0]).SendFrame(Assess(message[1..]));
        }
    }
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

static string Assess(List<string> order)
{
    if (order.Count != 2 || !uint.TryParse(order[1], out var amount))
        return "an order is [stock, amount]";
    Console.WriteLine($"{order[0]} {amount}");
    return amount <= 1000 ? "ok" : "too much";
}
