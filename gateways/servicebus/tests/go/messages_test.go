package servicebus

import (
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"
)

func fields(s scenario) {
	s.createQueue("fields", admin.QueueProperties{})
	sent := &azservicebus.Message{
		ApplicationProperties: map[string]any{"text": "ä", "small": int8(-1), "ratio": 0.5, "flag": true},
		Body:                  []byte{0, 255},
		ContentType:           new("application/octet-stream"),
		CorrelationID:         new("request"),
		MessageID:             new("id"),
		PartitionKey:          new("ann"),
		ReplyTo:               new("replies"),
		ReplyToSessionID:      new("bob"),
		SessionID:             new("ann"),
		Subject:               new("anvils"),
		TimeToLive:            new(time.Hour),
		To:                    new("shop"),
	}
	s.send("fields", sent)
	options := &azservicebus.ReceiverOptions{ReceiveMode: azservicebus.ReceiveModeReceiveAndDelete}
	receiver := must(s.client.NewReceiverForQueue("fields", options))
	s.expect(must(receiver.ReceiveMessages(s.ctx, 1, nil))[0].Message(), sent)
}

func settlements(s scenario) {
	s.createQueue("settled", admin.QueueProperties{})
	s.send("settled", message("m"))
	receiver := must(s.client.NewReceiverForQueue("settled", nil))
	first := must(receiver.ReceiveMessages(s.ctx, 1, nil))[0]
	check(receiver.RenewMessageLock(s.ctx, first, nil))
	changes := map[string]any{"tried": true}
	withChanges := &azservicebus.AbandonMessageOptions{PropertiesToModify: changes}
	check(receiver.AbandonMessage(s.ctx, first, withChanges))
	s.expectCode(receiver.RenewMessageLock(s.ctx, first, nil), azservicebus.CodeLockLost)

	second := must(receiver.ReceiveMessages(s.ctx, 1, nil))[0]
	s.expect(second.DeliveryCount, uint32(2))
	s.expect(second.ApplicationProperties, changes)
	check(receiver.DeadLetterMessage(s.ctx, second, &azservicebus.DeadLetterOptions{Reason: new("rusty")}))

	options := &azservicebus.ReceiverOptions{SubQueue: azservicebus.SubQueueDeadLetter}
	deadLetters := must(s.client.NewReceiverForQueue("settled", options))
	dead := must(deadLetters.ReceiveMessages(s.ctx, 1, nil))[0]
	s.expect(*dead.DeadLetterReason, "rusty")
	check(deadLetters.CompleteMessage(s.ctx, &azservicebus.ReceivedMessage{LockToken: dead.LockToken}, nil))
	s.expect(len(must(deadLetters.PeekMessages(s.ctx, 1, nil))), 0)
}

func deferral(s scenario) {
	s.createQueue("deferred", admin.QueueProperties{})
	s.send("deferred", message("m"))
	receiver := must(s.client.NewReceiverForQueue("deferred", nil))
	received := must(receiver.ReceiveMessages(s.ctx, 1, nil))[0]
	check(receiver.DeferMessage(s.ctx, received, nil))
	locked := must(receiver.ReceiveDeferredMessages(s.ctx, []int64{*received.SequenceNumber}, nil))[0]
	s.expect(must(receiver.PeekMessages(s.ctx, 1, nil))[0].State, azservicebus.MessageStateDeferred)
	check(receiver.CompleteMessage(s.ctx, locked, nil))
}

func scheduling(s scenario) {
	s.createTopic("reminders", "all")
	sender := must(s.client.NewSender("reminders", nil))
	due := time.Now().Add(24 * time.Hour)
	numbers := must(sender.ScheduleMessages(s.ctx, []*azservicebus.Message{message("m")}, due, nil))
	topic := must(s.admin.GetTopicRuntimeProperties(s.ctx, "reminders", nil))
	s.expect(topic.ScheduledMessageCount, int32(1))
	s.expect(topic.SizeInBytes > 0, true)
	subscription := must(s.admin.GetSubscriptionRuntimeProperties(s.ctx, "reminders", "all", nil))
	s.expect(subscription.ActiveMessageCount, int32(0))
	check(sender.CancelScheduledMessages(s.ctx, numbers, nil))
	s.expect(must(s.admin.GetTopicRuntimeProperties(s.ctx, "reminders", nil)).ScheduledMessageCount, int32(0))
}

func sessionState(s scenario) {
	s.createQueue("carts", admin.QueueProperties{RequiresSession: new(true)})
	s.send("carts", inSession("ann", "1"), inSession("ann", "2"))
	page := must(s.client.NewListSessionsForQueuePager("carts", nil).NextPage(s.ctx))
	s.expect(page.Sessions, []string{"ann"})
	first := must(s.client.AcceptNextSessionForQueue(s.ctx, "carts", nil))
	s.expect(first.SessionID(), "ann")
	if _, err := s.client.AcceptSessionForQueue(s.ctx, "carts", "ann", nil); err == nil {
		s.t.Fatal("the session has two holders")
	}
	check(first.CompleteMessage(s.ctx, must(first.ReceiveMessages(s.ctx, 1, nil))[0], nil))
	check(first.SetSessionState(s.ctx, []byte("paid"), nil))
	check(first.RenewSessionLock(s.ctx, nil))
	check(first.Close(s.ctx))

	second := must(s.client.AcceptSessionForQueue(s.ctx, "carts", "ann", nil))
	s.expect(string(must(second.GetSessionState(s.ctx, nil))), "paid")
	s.expect(string(must(second.ReceiveMessages(s.ctx, 1, nil))[0].Body), "2")
}

func sessionRequests(s scenario) {
	s.createQueue("sagas", admin.QueueProperties{RequiresSession: new(true)})
	s.send("sagas", inSession("bob", "other"), inSession("ann", "own"))
	receiver := must(s.client.AcceptSessionForQueue(s.ctx, "sagas", "ann", nil))
	s.expect(len(must(receiver.PeekMessages(s.ctx, 9, nil))), 1)
	received := must(receiver.ReceiveMessages(s.ctx, 1, nil))[0]
	check(receiver.DeferMessage(s.ctx, received, nil))
	deferred := must(receiver.ReceiveDeferredMessages(s.ctx, []int64{*received.SequenceNumber}, nil))[0]
	s.expect(string(deferred.Body), "own")
	check(receiver.CompleteMessage(s.ctx, deferred, nil))
}
