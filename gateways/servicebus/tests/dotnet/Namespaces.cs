global using Azure.Messaging.ServiceBus;
global using Azure.Messaging.ServiceBus.Administration;
global using Phalanx.Harness;
global using static Phalanx.ServiceBus.Calls;

namespace Phalanx.ServiceBus;

/// <summary>Three nodes with access rules. Each test has entities of its own there.</summary>
sealed class Namespace : Cluster
{
    public Namespace() : base("servicebus", "--secured", "--shards=1")
    {
        Key = CreateUser("root", "send,receive,browse,manage", "*");
        Admin = new ServiceBusAdministrationClient(Text());
    }

    public AccessKey Key { get; }
    public ServiceBusAdministrationClient Admin { get; }

    public string Text(AccessKey? key = null, string? address = null) =>
        ConnectionString(address ?? Gateways[0], key ?? Key) + ";UseDevelopmentEmulator=true";

    public ServiceBusClient Connect() => new(Text());
}

sealed class TlsNamespace() : Cluster("servicebus", "--tls", "--shards=1");

static class Calls
{
    public static string ConnectionString(string address, AccessKey key) =>
        $"Endpoint=sb://{address};SharedAccessKeyName={key.Id};SharedAccessKey={key.Secret}";

    public static Task Send(this ServiceBusClient client, string to, string body, string? session = null) =>
        client.CreateSender(to).SendMessageAsync(new ServiceBusMessage(body) { SessionId = session });

    /// <summary>The bodies in a queue, separated by spaces.</summary>
    public static async Task<string> Peek(this ServiceBusClient client, string queue) =>
        string.Join(' ', (await client.CreateReceiver(queue).PeekMessagesAsync(100)).Select(one => one.Body));

    public static async Task ExpectFailure(ServiceBusFailureReason reason, Func<Task> action) =>
        Assert.Equal(reason, (await Assert.Throws<ServiceBusException>(action)).Reason);
}
