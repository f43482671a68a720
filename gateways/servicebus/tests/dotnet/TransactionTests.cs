using System.Transactions;

namespace Phalanx.ServiceBus;

sealed class TransactionTests(Namespace bus)
{
    public async Task StepsInSeveralEntitiesTakeEffectOnlyWithTheCommit()
    {
        await bus.Admin.CreateQueueAsync("input");
        await bus.Admin.CreateQueueAsync("output");
        await using var observer = bus.Connect();
        await observer.Send("input", "good");
        await observer.Send("input", "bad");
        var options = new ServiceBusClientOptions { EnableCrossEntityTransactions = true };
        await using var client = new ServiceBusClient(bus.Text(), options);
        var receiver = client.CreateReceiver("input");
        var good = await receiver.ReceiveMessageAsync();
        var bad = await receiver.ReceiveMessageAsync();
        using (Begin())
        {
            await client.Send("output", "undone");
        }
        using (var transaction = Begin())
        {
            await receiver.CompleteMessageAsync(good);
            await receiver.DeadLetterMessageAsync(bad);
            await client.Send("output", "done");
            transaction.Complete();
        }
        Assert.Equal(("", "done"), (await observer.Peek("input"), await observer.Peek("output")));
        var dead = await observer.CreateReceiver("input/$DeadLetterQueue").ReceiveMessageAsync();
        Assert.Equal("bad", dead.Body.ToString());
    }

    public async Task ALostLockFailsItsOwnStep()
    {
        await bus.Admin.CreateQueueAsync(
            new CreateQueueOptions("brief") { LockDuration = TimeSpan.FromSeconds(2) });
        await using var client = bus.Connect();
        await client.Send("brief", "m");
        var receiver = client.CreateReceiver("brief");
        var stale = await receiver.ReceiveMessageAsync();
        // It comes again only when the first lock has ended.
        await receiver.ReceiveMessageAsync();
        using var transaction = Begin();
        await ExpectFailure(
            ServiceBusFailureReason.MessageLockLost,
            () => receiver.CompleteMessageAsync(stale));
    }

    public async Task AFullQueueFailsItsOwnStep()
    {
        await bus.Admin.CreateQueueAsync(new CreateQueueOptions("full") { MaxSizeInMegabytes = 1 });
        await using var client = bus.Connect();
        var body = new string('x', 600_000);
        await client.Send("full", body);
        using var transaction = Begin();
        await ExpectFailure(ServiceBusFailureReason.QuotaExceeded, () => client.Send("full", body));
    }

    static TransactionScope Begin() => new(TransactionScopeAsyncFlowOption.Enabled);
}
