// Sends requests to "risk", and continues when one of its two nodes dies. Run `failover_worker`,
// then:
//   dotnet run --project failover_request [tcp://127.0.0.1:5555 tcp://127.0.0.1:5565]
using NetMQ;
using NetMQ.Sockets;

string[] nodes = args.Length > 0 ? args : ["tcp://127.0.0.1:5555", "tcp://127.0.0.1:5565"];
// One node at a time, because a NetMQ socket with two would keep sending to one that hangs.
for (var turn = 0; ; turn++)
{
    using var socket = new RequestSocket();
    socket.Options.Linger = TimeSpan.Zero; // an unsent request ends with the socket
    socket.Connect(nodes[turn % nodes.Length]);
    while (true)
    {
        socket.SendMoreFrame("risk").SendMoreFrame("AAPL").SendFrame("100");
        // A live node answers within 5 s, at least with an error.
        List<string>? answer = null;
        if (!socket.TryReceiveMultipartStrings(TimeSpan.FromSeconds(6), ref answer))
            break;
        Console.WriteLine(string.Join(" ", answer));
        Thread.Sleep(100);
    }
    Console.WriteLine("no answer");
}
