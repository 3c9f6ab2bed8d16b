// Publishes rates through one node, and switches to the next one when that node dies. Run a mesh
// (`zmesh dev`), then:
//   dotnet run --project failover_publisher [tcp://127.0.0.1:5555 tcp://127.0.0.1:5565]
using NetMQ;
using NetMQ.Sockets;

string[] nodes = args.Length > 0 ? args : ["tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565"];
long start = DateTime.UtcNow.Ticks, number = 0;
for (var turn = 0; ; turn++)
{
    using var socket = new XPublisherSocket(); // a PUB socket that also receives
    socket.Options.DelayAttachOnConnect = true; // a lost connection ends its subscription
    socket.Options.HeartbeatInterval = TimeSpan.FromSeconds(2); // detects a lost host
    socket.Options.Linger = TimeSpan.Zero;
    socket.Connect(nodes[turn % nodes.Length]);
    // It receives 1 when the node subscribes to all topics, and 0 when the connection is lost.
    var connected = Receive(socket, TimeSpan.FromSeconds(1)) is [1];
    while (connected)
    {
        socket.SendMoreFrame("FOREX.EURUSD").SendMoreFrame($"{10800 + number}");
        socket.SendFrame($"{start}-{number++}");
        connected = Receive(socket, TimeSpan.FromMilliseconds(100)) is not [0];
    }
}

static byte[]? Receive(NetMQSocket socket, TimeSpan timeout) =>
    socket.TryReceiveFrameBytes(timeout, out var frame) ? frame : null;
