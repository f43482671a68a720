namespace Phalanx.ServiceBus;

sealed class MessageTests(Namespace bus)
{
    public async Task PropertiesReturnWithTheirTypes()
    {
        await bus.Admin.CreateQueueAsync("types");
        await using var client = bus.Connect();
        object[] values =
        [
            "ä", 'c', true, (byte)1, (short)-2, 3, 4L, 5UL, 0.5f, 0.25, 1.25m, Guid.NewGuid(),
            DateTime.UnixEpoch, DateTimeOffset.UnixEpoch, TimeSpan.FromTicks(7), new Uri("urn:anvil"),
        ];
        var sent = new ServiceBusMessage("m") { TimeToLive = TimeSpan.FromDays(100) };
        foreach (var value in values)
        {
            sent.ApplicationProperties[value.GetType().Name] = value;
        }
        await client.CreateSender("types").SendMessageAsync(sent);
        var received = await client.CreateReceiver("types").ReceiveMessageAsync();
        foreach (var value in values)
        {
            Assert.Equal(value, received.ApplicationProperties[value.GetType().Name]);
        }
        Assert.Equal(received.EnqueuedTime + sent.TimeToLive, received.ExpiresAt);
    }

    public async Task EachSettlementHasItsEffect()
    {
        await bus.Admin.CreateQueueAsync("settled");
        await using var client = bus.Connect();
        await client.Send("settled", "m");
        var receiver = client.CreateReceiver("settled");
        var first = await receiver.ReceiveMessageAsync();
        await receiver.RenewMessageLockAsync(first);
        await receiver.AbandonMessageAsync(first, new Dictionary<string, object> { ["tried"] = true });
        await ExpectFailure(
            ServiceBusFailureReason.MessageLockLost,
            () => receiver.RenewMessageLockAsync(first));

        var second = await receiver.ReceiveMessageAsync();
        Assert.Equal((2, true), (second.DeliveryCount, second.ApplicationProperties["tried"]));
        await receiver.DeferMessageAsync(second);
        var deferred = await receiver.ReceiveDeferredMessageAsync(second.SequenceNumber);
        await receiver.DeadLetterMessageAsync(deferred, "rusty");

        var deadLetters = client.CreateReceiver("settled/$DeadLetterQueue");
        var dead = await deadLetters.ReceiveMessageAsync();
        Assert.Equal("rusty", dead.DeadLetterReason);
        await deadLetters.CompleteMessageAsync(dead);
        Assert.Equal("", await client.Peek(deadLetters.EntityPath));
    }

    public async Task AScheduledMessageIsSeenUntilItIsCancelled()
    {
        await bus.Admin.CreateQueueAsync("reminders");
        await using var client = bus.Connect();
        var sender = client.CreateSender("reminders");
        var number = await sender.ScheduleMessageAsync(new("m"), DateTimeOffset.Now.AddDays(1));
        var peeked = await client.CreateReceiver("reminders").PeekMessageAsync();
        Assert.Equal((number, ServiceBusMessageState.Scheduled), (peeked.SequenceNumber, peeked.State));
        await sender.CancelScheduledMessageAsync(number);
        Assert.Equal("", await client.Peek("reminders"));
    }

    public async Task ASessionHasOneHolderAndKeepsItsState()
    {
        await bus.Admin.CreateQueueAsync(new CreateQueueOptions("sagas") { RequiresSession = true });
        await using var client = bus.Connect();
        await client.Send("sagas", "1", "ann");
        var first = await client.AcceptNextSessionAsync("sagas");
        await client.Send("sagas", "x", "bob");
        await ExpectFailure(
            ServiceBusFailureReason.SessionCannotBeLocked,
            () => client.AcceptSessionAsync("sagas", first.SessionId));
        Assert.Equal(1, (await first.PeekMessagesAsync(9)).Count);
        Assert.Equal("1 x", await client.Peek("sagas"));
        await first.SetSessionStateAsync(new BinaryData("paid"));
        await first.RenewSessionLockAsync();
        await first.CloseAsync();

        var second = await client.AcceptSessionAsync("sagas", "ann");
        Assert.Equal("paid", (await second.GetSessionStateAsync()).ToString());
    }
}
