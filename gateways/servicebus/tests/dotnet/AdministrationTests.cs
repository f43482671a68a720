namespace Phalanx.ServiceBus;

sealed class AdministrationTests(Namespace bus)
{
    public async Task AnEntityReadsBackAsItWasSet()
    {
        await bus.Admin.CreateTopicAsync("target");
        var options = new CreateQueueOptions("source") { ForwardTo = "target", UserMetadata = "<ä>" };
        options.AuthorizationRules.Add(new SharedAccessAuthorizationRule("app", [AccessRights.Send]));
        QueueProperties queue = await bus.Admin.CreateQueueAsync(options);
        queue.MaxDeliveryCount = 2;
        await bus.Admin.UpdateQueueAsync(queue);
        Assert.Equal(queue, (await bus.Admin.GetQueueAsync("source")).Value);
        Assert.Equal(0, (await bus.Admin.GetQueueRuntimePropertiesAsync("source")).Value.TotalMessageCount);
        Assert.Equal(0, (await bus.Admin.GetTopicRuntimePropertiesAsync("target")).Value.SubscriptionCount);
        NamespaceProperties properties = await bus.Admin.GetNamespacePropertiesAsync();
        Assert.Equal(MessagingSku.Premium, properties.MessagingSku);
        await ExpectFailure(
            ServiceBusFailureReason.MessagingEntityAlreadyExists,
            () => bus.Admin.CreateQueueAsync("source"));
        await bus.Admin.DeleteQueueAsync("source");
        Assert.Equal(false, (await bus.Admin.QueueExistsAsync("source")).Value);
    }

    public async Task AListHasAQueueWhoseSettingsAzureWouldRefuse()
    {
        bus.Run("queue", "create", "native", "--expires", "4m", "--ttl", "500ms", "--dedup-window", "5s");
        var names = new List<string>();
        await foreach (var queue in bus.Admin.GetQueuesAsync())
        {
            names.Add(queue.Name);
        }
        Assert.Equal(true, names.Contains("native"));
    }

    public async Task RulesReadBackThroughBothInterfacesAndChooseMessages()
    {
        var sql = new CreateRuleOptions("large", new SqlRuleFilter("price > 9"))
        {
            Action = new SqlRuleAction("SET sys.Label = 'review'"),
        };
        var correlation = new CorrelationRuleFilter { Subject = "gift" };
        correlation.ApplicationProperties["count"] = 5L;
        await bus.Admin.CreateTopicAsync("sales");
        await bus.Admin.CreateSubscriptionAsync(new CreateSubscriptionOptions("sales", "audit"), sql);
        await using var client = bus.Connect();
        var manager = client.CreateRuleManager("sales", "audit");
        await manager.CreateRuleAsync("gifts", correlation);
        foreach (var listed in new[] { manager.GetRulesAsync(), bus.Admin.GetRulesAsync("sales", "audit") })
        {
            var rules = listed.ToBlockingEnumerable().ToList();
            Assert.Equal(correlation, rules[0].Filter);
            Assert.Equal((sql.Filter, sql.Action), (rules[1].Filter, rules[1].Action));
        }
        await client.Send("sales", "free");
        var sale = new ServiceBusMessage("dear") { ApplicationProperties = { ["price"] = 10 } };
        await client.CreateSender("sales").SendMessageAsync(sale);
        var received = await client.CreateReceiver("sales", "audit").ReceiveMessageAsync();
        Assert.Equal(("dear", "review"), (received.Body.ToString(), received.Subject));
    }
}
