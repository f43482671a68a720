namespace Phalanx.ServiceBus;

sealed class FailoverTests(Namespace bus)
{
    /// <summary>Messages for each queue before the kill, and after it.</summary>
    const int MessageCount = 40;

    public async Task ProcessorsLoseNothingWhenTheNodeOfTheLeaderAndTheConnectionDies()
    {
        foreach (var name in new[] { "jobs", "carts" })
        {
            await bus.Admin.CreateQueueAsync(new CreateQueueOptions(name)
            {
                LockDuration = TimeSpan.FromSeconds(10),
                RequiresDuplicateDetection = true,
                RequiresSession = name == "carts",
            });
        }
        var leader = bus.Leader("jobs");
        var text = bus.Text(address: bus.StartBalancer(leader, leader % 3 + 1));
        var retries = new ServiceBusRetryOptions { Mode = ServiceBusRetryMode.Fixed, MaxRetries = 100 };
        var options = new ServiceBusClientOptions { RetryOptions = retries };
        await using var client = new ServiceBusClient(text, options);
        var (jobs, carts) = (new Ledger(), new Ledger());
        await using var processor = client.CreateProcessor("jobs");
        processor.ProcessMessageAsync += delivery => Record(jobs, delivery.Message);
        processor.ProcessErrorAsync += Report;
        await processor.StartProcessingAsync();
        await using var sessions = client.CreateSessionProcessor("carts");
        sessions.ProcessMessageAsync += delivery => Record(carts, delivery.Message);
        sessions.ProcessErrorAsync += Report;
        await sessions.StartProcessingAsync();

        var kill = Task.Run(async () =>
        {
            await Assert.Eventually(
                "both processors work",
                () => Math.Min(jobs.Received.Count, carts.Received.Count) >= MessageCount);
            bus.Kill(leader);
        });
        try
        {
            await Task.WhenAll(Produce(client, "jobs", jobs, kill), Produce(client, "carts", carts, kill));
            await Task.WhenAll(jobs.ExpectNothingLost(), carts.ExpectNothingLost());
            Assert.Equal(string.Join(' ', carts.Confirmed), string.Join(' ', carts.Received.Distinct()));
        }
        finally
        {
            await kill;
            bus.Restart(leader);
        }
    }

    /// <summary>Leaves all retries to the SDK.</summary>
    static async Task Produce(ServiceBusClient client, string queue, Ledger ledger, Task kill)
    {
        var sender = client.CreateSender(queue);
        for (var leftCount = MessageCount; leftCount > 0; leftCount -= kill.IsCompleted ? 1 : 0)
        {
            var id = $"{ledger.Confirmed.Count}";
            await sender.SendMessageAsync(new ServiceBusMessage { MessageId = id, SessionId = "ann" });
            ledger.Confirmed.Enqueue(id);
        }
    }

    static Task Record(Ledger ledger, ServiceBusReceivedMessage message)
    {
        ledger.Received.Enqueue(message.MessageId);
        return Task.CompletedTask;
    }

    static Task Report(ProcessErrorEventArgs error) =>
        Console.Out.WriteLineAsync($"{error.EntityPath}: {error.Exception.Message}");
}
