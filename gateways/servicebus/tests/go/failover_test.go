package servicebus

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"phalanx.test/harness"
)

const (
	// Messages that must pass before the kill, and after it.
	progressCount = 20
	sendPause     = 50 * time.Millisecond
	retryPause    = 500 * time.Millisecond
	withoutTLS    = ";UseDevelopmentEmulator=true"
)

// receiver is one with a session or without.
type receiver interface {
	ReceiveMessages(
		context.Context, int, *azservicebus.ReceiveMessagesOptions,
	) ([]*azservicebus.ReceivedMessage, error)
	CompleteMessage(
		context.Context, *azservicebus.ReceivedMessage, *azservicebus.CompleteMessageOptions,
	) error
	Close(context.Context) error
}

func TestNothingIsLostWhenTheNodeOfTheLeaderAndTheConnectionDies(t *testing.T) {
	defer reportFailure(t)
	cluster := harness.Start(t, "servicebus", "--secured", "--shards=1")
	cluster.Ask("", "queue", "create", "orders", "--lease", "10s")
	cluster.Ask("", "queue", "create", "carts", "--lease", "10s", "--requires-group")
	leader := cluster.Leader("orders")
	user := cluster.CreateUser("shop", "send,receive", "*")
	text := connectionString(cluster.StartBalancer(leader, leader%3+1), user) + withoutTLS
	retries := azservicebus.RetryOptions{MaxRetries: 200, RetryDelay: retryPause, MaxRetryDelay: retryPause}
	options := &azservicebus.ClientOptions{RetryOptions: retries}
	client := must(azservicebus.NewClientFromConnectionString(text, options))
	defer client.Close(t.Context())

	var orders, carts harness.Ledger[string]
	check(sendOrder(t.Context(), text))
	orders.Confirm("three anvils")
	var senders sync.WaitGroup
	sending, stopSending := context.WithCancel(t.Context())
	defer stopSending()
	senders.Go(func() { produce(sending, must(client.NewSender("orders", nil)), nil, &orders) })
	senders.Go(func() { produce(sending, must(client.NewSender("carts", nil)), new("ann"), &carts) })
	go consume(t.Context(), &orders, func() (receiver, error) {
		return client.NewReceiverForQueue("orders", nil)
	})
	go consume(t.Context(), &carts, func() (receiver, error) {
		return client.AcceptSessionForQueue(t.Context(), "carts", "ann", nil)
	})

	orders.WaitForProgress(t, progressCount)
	carts.WaitForProgress(t, progressCount)
	cluster.Kill(leader)
	orders.WaitForProgress(t, progressCount)
	carts.WaitForProgress(t, progressCount)
	stopSending()
	senders.Wait()
	orders.ExpectNothingLost(t)
	carts.ExpectNothingLost(t)

	confirmed, received := carts.History(t)
	byFirstDelivery := func(one, other string) int {
		return slices.Index(received, one) - slices.Index(received, other)
	}
	if !slices.IsSortedFunc(confirmed, byFirstDelivery) {
		t.Errorf("the session is out of order: %v", received)
	}
}

// produce leaves all retries to the SDK.
func produce(ctx context.Context, to *azservicebus.Sender, session *string, ledger *harness.Ledger[string]) {
	for number := 0; ; number++ {
		body := strconv.Itoa(number)
		err := to.SendMessage(ctx, &azservicebus.Message{SessionID: session, Body: []byte(body)}, nil)
		if err != nil {
			if ctx.Err() == nil {
				ledger.Fail(err)
			}
			return
		}
		ledger.Confirm(body)
		time.Sleep(sendPause)
	}
}

// consume opens a new receiver after each error, since the session of a dead node stays locked for a while.
func consume(ctx context.Context, ledger *harness.Ledger[string], open func() (receiver, error)) {
	for ; ctx.Err() == nil; time.Sleep(retryPause) {
		source, err := open()
		if err != nil {
			continue
		}
		for err == nil {
			var messages []*azservicebus.ReceivedMessage
			messages, err = source.ReceiveMessages(ctx, 1, nil)
			for _, received := range messages {
				ledger.Receive(string(received.Body))
				err = source.CompleteMessage(ctx, received, nil)
			}
		}
		source.Close(ctx)
	}
}
