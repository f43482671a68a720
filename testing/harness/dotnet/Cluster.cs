using System.Diagnostics;
using System.IO;

namespace Phalanx.Harness;

sealed record AccessKey(string Id, string Secret);

/// <summary>
/// Three nodes, numbered from 1. The Python harness runs them until its standard input is closed, and
/// phalanx_harness/remote.py describes the requests.
/// </summary>
class Cluster : IDisposable
{
    readonly Process remote;

    /// <summary>Returns when all nodes are ready. Takes the arguments of testing/harness/cluster.</summary>
    public Cluster(params string[] arguments)
    {
        var folder = Environment.GetEnvironmentVariable("PHALANX_HARNESS")
            ?? throw new InvalidOperationException("run this test with testing/harness/test");
        remote = Process.Start(new ProcessStartInfo(Path.Join(folder, "cluster"), arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
        })!;
        Gateways = ReadLine().Split(',');
    }

    /// <summary>The address of each node's gateway.</summary>
    public string[] Gateways { get; }

    /// <summary>The file (PEM) that clients must trust, with <c>--tls</c>.</summary>
    public string Authority() => Request("authority");

    public void Kill(int node) => Request("kill", $"{node}");

    public void Restart(int node) => Request("restart", $"{node}");

    /// <summary>Runs a command of <c>phalanx</c>, which must succeed.</summary>
    public void Run(params string[] words) => Request(["ask", "", .. words]);

    public int Leader(string queue) => int.Parse(Request("ask", "leader_node", "queue", "info", queue));

    /// <summary>The address of a new load balancer, which prefers the nodes in this order.</summary>
    public string StartBalancer(params int[] nodes) =>
        Request(["balance", .. nodes.Select(node => $"{node}")]);

    public AccessKey CreateUser(string name, string actions, string names)
    {
        var secrets = Request("user", name, actions, names).Split('\t');
        return new AccessKey(secrets[1], secrets[2]);
    }

    public void ShowLogs() => Request("failed");

    public void Dispose()
    {
        remote.StandardInput.Close();
        remote.WaitForExit();
        Assert.Equal(0, remote.ExitCode);
    }

    string Request(params string[] words)
    {
        remote.StandardInput.WriteLine(string.Join('\t', words));
        var response = ReadLine().Split('\t', 2);
        return response[0] == "ok" ? response[1] : throw new IOException($"{words[0]}: {response[1]}");
    }

    string ReadLine() =>
        remote.StandardOutput.ReadLine() ?? throw new IOException("the harness has ended without a response");
}
