using System.Security.Cryptography.X509Certificates;

namespace Phalanx.ServiceBus;

sealed class ConnectionTests(Namespace bus)
{
    public async Task TheExampleOfTheManualWorks()
    {
        bus.Run("queue", "create", "orders");
        var text = bus.Text();

        await using var client = new ServiceBusClient(text);
        await client.CreateSender("orders").SendMessageAsync(new ServiceBusMessage("three anvils"));
        var receiver = client.CreateReceiver("orders");
        var message = await receiver.ReceiveMessageAsync();
        await receiver.CompleteMessageAsync(message);

        Assert.Equal("three anvils", message.Body.ToString());
    }

    public async Task AKeyDoesOnlyWhatItsRulesAllow()
    {
        bus.Run("queue", "create", "Inbox");
        var key = bus.CreateUser("ann", "send", "Inbox");
        await using var client = new ServiceBusClient(bus.Text(key));
        await using var stranger = new ServiceBusClient(bus.Text(key with { Secret = "wrong" }));
        var admin = new ServiceBusAdministrationClient(bus.Text(key));
        await client.Send("Inbox", "m");
        await Assert.Throws<UnauthorizedAccessException>(
            () => client.CreateReceiver("Inbox").ReceiveMessageAsync());
        await Assert.Throws<UnauthorizedAccessException>(() => client.Send("missing", "m"));
        await Assert.Throws<UnauthorizedAccessException>(() => stranger.Send("Inbox", "m"));
        await Assert.Throws<UnauthorizedAccessException>(() => admin.DeleteQueueAsync("Inbox"));
    }

    public async Task AnEntityIsFoundOnceItExistsAlsoWithCapitals()
    {
        await using var client = bus.Connect();
        await ExpectFailure(ServiceBusFailureReason.MessagingEntityNotFound, () => client.Send("Late", "m"));
        await ExpectFailure(ServiceBusFailureReason.MessagingEntityNotFound, () => client.Peek("Late"));
        bus.Run("queue", "create", "Late");
        await client.Send("Late", "m");
        Assert.Equal("m", await client.Peek("Late"));
    }
}

sealed class TlsTests(TlsNamespace bus)
{
    public async Task ACustomEndpointReachesAnotherPort()
    {
        bus.Run("queue", "create", "orders");
        using var chain = new X509Chain();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        chain.ChainPolicy.CustomTrustStore.ImportFromPemFile(bus.Authority());
        var text = ConnectionString(bus.Gateways[0], bus.CreateUser("ann", "send,browse", "*"));
        await using var client = new ServiceBusClient(text, new ServiceBusClientOptions
        {
            CustomEndpointAddress = new Uri($"sb://{bus.Gateways[0]}"),
            CertificateValidationCallback = (_, shown, _, _) =>
                shown is X509Certificate2 own && chain.Build(own),
        });
        await client.Send("orders", "m");
        Assert.Equal("m", await client.Peek("orders"));
    }
}
