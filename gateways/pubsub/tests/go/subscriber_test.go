package pubsub_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"phalanx.test/harness"
)

func TestWithOnlyTheVariableOfTheEmulator(t *testing.T) {
	cluster := harness.Start(t, "pubsub", "--shards=1")
	t.Setenv("PUBSUB_EMULATOR_HOST", cluster.Gateways[0])
	ctx := t.Context()
	client, err := pubsub.NewClient(ctx, "default")
	check(t, err)
	defer client.Close()
	_, err = client.TopicAdminClient.CreateTopic(ctx, &pubsubpb.Topic{Name: topic})
	check(t, err)

	t.Run("ASubscriberWithoutALimitGetsAllBeforeItsFirstAck", func(t *testing.T) {
		const count = 3000
		createSubscription(t, client, "unlimited", &pubsubpb.Subscription{})
		subscriber := client.Subscriber("unlimited")
		subscriber.ReceiveSettings.MaxOutstandingMessages = -1
		ledger := publishNumbers(t, client, "unlimited", count)
		startReceiving(t, subscriber, ledger, func(_ context.Context, delivery *pubsub.Message) {
			ledger.Receive(delivery.ID)
		})
		ledger.ExpectNothingLost(t)
	})

	// A message whose ack was reported as failed, but took effect, would never count as received.
	t.Run("WithOrderingAndExactlyOnceANackFailsNoAckThatCounts", func(t *testing.T) {
		const count = 40
		fields := &pubsubpb.Subscription{EnableMessageOrdering: true, EnableExactlyOnceDelivery: true}
		createSubscription(t, client, "both", fields)
		ledger := publishNumbers(t, client, "both", count)
		var hasNacked atomic.Bool
		startReceiving(t, client.Subscriber("both"), ledger, func(ctx context.Context, got *pubsub.Message) {
			if !hasNacked.Swap(true) {
				got.Nack()
			} else if _, err := got.AckWithResult().Get(ctx); err == nil {
				ledger.Receive(got.ID)
			}
		})
		ledger.ExpectNothingLost(t)
	})
}

// publishNumbers sends to the subscription of this name. The ledger has the messages' ids.
func publishNumbers(t *testing.T, client *pubsub.Client, name string, count int) *harness.Ledger[string] {
	publisher := client.Publisher(topic)
	defer publisher.Stop()
	publisher.EnableMessageOrdering = true
	var results []*pubsub.PublishResult
	for number := range count {
		results = append(results, publisher.Publish(t.Context(), &pubsub.Message{
			Data:        []byte(strconv.Itoa(number)),
			OrderingKey: keyOf(number),
			Attributes:  map[string]string{"program": name},
		}))
	}
	var ledger harness.Ledger[string]
	for _, result := range results {
		id, err := result.Get(t.Context())
		check(t, err)
		ledger.Confirm(id)
	}
	return &ledger
}

type handler = func(context.Context, *pubsub.Message)

// startReceiving runs the subscriber until the test ends.
func startReceiving(t *testing.T, subscriber *pubsub.Subscriber, ledger *harness.Ledger[string], h handler) {
	subscriber.ReceiveSettings.ShutdownOptions = &pubsub.ShutdownOptions{Timeout: time.Second}
	var running sync.WaitGroup
	running.Go(func() { ledger.Fail(subscriber.Receive(t.Context(), h)) })
	t.Cleanup(running.Wait)
}
