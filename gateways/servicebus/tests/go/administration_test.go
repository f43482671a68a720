package servicebus

import (
	"errors"
	"net/http"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"
)

func entities(s scenario) {
	s.createQueue("target", admin.QueueProperties{})
	for _, scheme := range []string{"sb", "https"} {
		name, target := "by-"+scheme, scheme+"://"+s.address+"/target"
		s.createQueue(name, admin.QueueProperties{ForwardTo: &target})
		properties := must(s.admin.GetQueue(s.ctx, name, nil)).QueueProperties
		s.expect(*properties.ForwardTo, target)
		properties.MaxDeliveryCount = new(int32(2))
		s.expect(must(s.admin.UpdateQueue(s.ctx, name, properties, nil)).QueueProperties, properties)
	}
	s.expect(must(s.admin.GetQueueRuntimeProperties(s.ctx, "target", nil)).AccessedAt.IsZero(), true)
	must(s.admin.DeleteQueue(s.ctx, "target", nil))
	s.expect(must(s.admin.GetQueue(s.ctx, "target", nil)) == nil, true)
}

func rules(s scenario) {
	s.createTopic("sales", "large")
	rule := admin.RuleProperties{
		Name: "$Default",
		Filter: &admin.SQLFilter{
			Expression: "price > @limit",
			Parameters: map[string]any{"@limit": int64(9)},
		},
		Action: &admin.SQLAction{Expression: "SET sys.Label = 'review'"},
	}
	must(s.admin.UpdateRule(s.ctx, "sales", "large", rule))
	page := must(s.admin.NewListRulesPager("sales", "large", nil).NextPage(s.ctx))
	s.expect(page.Rules, []admin.RuleProperties{rule})
	for _, price := range []int{9, 10} {
		s.send("sales", &azservicebus.Message{ApplicationProperties: map[string]any{"price": price}})
	}
	receiver := must(s.client.NewReceiverForSubscription("sales", "large", nil))
	received := must(receiver.ReceiveMessages(s.ctx, 1, nil))[0]
	s.expect(received.ApplicationProperties["price"], int64(10))
	s.expect(*received.Subject, "review")
}

func missingEntities(s scenario) {
	s.createTopic("news", "all")
	err := must(s.client.NewSender("missing", nil)).SendMessage(s.ctx, message("m"), nil)
	s.expectCode(err, azservicebus.CodeNotFound)
	_, err = s.client.AcceptNextSessionForQueue(s.ctx, "missing", nil)
	s.expectCode(err, azservicebus.CodeNotFound)
	_, err = must(s.client.NewReceiverForSubscription("news", "missing", nil)).ReceiveMessages(s.ctx, 1, nil)
	s.expectCode(err, azservicebus.CodeNotFound)
}

func access(s scenario) {
	s.createQueue("inbox", admin.QueueProperties{})
	s.createQueue("foreign", admin.QueueProperties{})
	send := func(client *azservicebus.Client, queue string) error {
		return must(client.NewSender(queue, nil)).SendMessage(s.ctx, message("m"), nil)
	}
	check(send(s.senderClient, "inbox"))
	s.expectCode(send(s.wrongKey, "inbox"), azservicebus.CodeUnauthorizedAccess)
	s.expectCode(send(s.senderClient, "foreign"), azservicebus.CodeUnauthorizedAccess)
	s.expectCode(send(s.senderClient, "missing"), azservicebus.CodeUnauthorizedAccess)
	_, err := must(s.senderClient.NewReceiverForQueue("inbox", nil)).ReceiveMessages(s.ctx, 1, nil)
	s.expectCode(err, azservicebus.CodeUnauthorizedAccess)
	_, err = s.senderAdmin.DeleteQueue(s.ctx, "inbox", nil)
	refusal, ok := errors.AsType[*azcore.ResponseError](err)
	s.expect(ok && refusal.StatusCode == http.StatusUnauthorized, true)
	s.expectCode(send(s.senderClient, "inbox-missing"), azservicebus.CodeNotFound)
}
