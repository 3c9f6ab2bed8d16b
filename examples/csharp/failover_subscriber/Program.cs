// Receives each rate from two nodes and prints it once, so it misses none when one of them dies.
// Run `failover_publisher`, then:
//   dotnet run --project failover_subscriber [tcp://127.0.0.1:5565 tcp://127.0.0.1:5575]
using NetMQ;
using NetMQ.Sockets;

string[] nodes = args.Length > 0 ? args : ["tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"];
using var socket = new SubscriberSocket();
// The kernel detects a lost host, after 5 s.
socket.Options.TcpKeepalive = true;
socket.Options.TcpKeepaliveIdle = TimeSpan.FromSeconds(2);
socket.Options.TcpKeepaliveInterval = TimeSpan.FromSeconds(1);
socket.Options.TcpKeepaliveCnt = 3;
foreach (var node in nodes)
    socket.Connect(node);
socket.Subscribe("FOREX.");
// The ids of the last 100,000 messages.
var (seen, oldestFirst) = (new HashSet<string>(), new Queue<string>());
while (true)
{
    if (socket.ReceiveMultipartStrings() is not [var topic, var rate, var id] || !seen.Add(id))
        continue;
    oldestFirst.Enqueue(id);
    if (oldestFirst.Count > 100_000)
        seen.Remove(oldestFirst.Dequeue());
    Console.WriteLine($"{topic} {rate}");
}
