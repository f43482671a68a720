package pubsub_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2"
)

const (
	keys          = 4
	roundMessages = 8
	pause         = 100 * time.Millisecond
)

type eventKind string

const (
	published eventKind = "published"
	received  eventKind = "received"
	acked     eventKind = "acked"
)

type message struct {
	id     string
	key    string
	number int
}

type event struct {
	kind eventKind
	message
}

// application publishes rising numbers under a few ordering keys, consumes them from the subscription of
// its name, and records what it sees.
type application struct {
	name string
	// Set to end the publishing after the current round.
	stopping atomic.Bool
	// Set when each publish has its result.
	stopped atomic.Bool

	mutex  sync.Mutex
	events []event
	// The first error of the publisher or the subscriber.
	failure error
}

// startApplication runs it until the test ends.
func startApplication(t *testing.T, client *pubsub.Client, name string) *application {
	a := &application{name: name}
	var running sync.WaitGroup
	running.Go(func() { a.fail(a.publish(t.Context(), client.Publisher(topic))) })
	running.Go(func() { a.fail(a.subscribe(t.Context(), client.Subscriber(name))) })
	t.Cleanup(running.Wait)
	return a
}

// checkRunning ends the test if the client has given up.
func (a *application) checkRunning(t *testing.T) {
	t.Helper()
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.failure != nil {
		t.Fatalf("%s: %v", a.name, a.failure)
	}
}

// history returns the events so far.
func (a *application) history(t *testing.T) []event {
	t.Helper()
	a.checkRunning(t)
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return slices.Clone(a.events)
}

func (a *application) messages(t *testing.T, kind eventKind) []message {
	t.Helper()
	var messages []message
	for _, event := range a.history(t) {
		if event.kind == kind {
			messages = append(messages, event.message)
		}
	}
	return messages
}

func (a *application) publish(ctx context.Context, publisher *pubsub.Publisher) error {
	publisher.EnableMessageOrdering = true
	for first := 0; !a.stopping.Load(); first += roundMessages {
		results := map[int]*pubsub.PublishResult{}
		for number := first; number < first+roundMessages; number++ {
			results[number] = publisher.Publish(ctx, &pubsub.Message{
				Data:        []byte(strconv.Itoa(number)),
				OrderingKey: keyOf(number),
				Attributes:  map[string]string{"program": a.name},
			})
		}
		for number, result := range results {
			id, err := result.Get(ctx)
			if err != nil {
				return fmt.Errorf("publish: %w", err)
			}
			a.record(published, message{id, keyOf(number), number})
		}
		time.Sleep(pause)
	}
	publisher.Stop()
	a.stopped.Store(true)
	return nil
}

func (a *application) subscribe(ctx context.Context, subscriber *pubsub.Subscriber) error {
	// What a killed node has not handed over returns after this time. The default is a minute.
	subscriber.ReceiveSettings.MinDurationPerAckExtension = ackDeadline
	subscriber.ReceiveSettings.MaxDurationPerAckExtension = ackDeadline
	// By default, the client waits without limit for its last acks, which would hide why a test has failed.
	subscriber.ReceiveSettings.ShutdownOptions = &pubsub.ShutdownOptions{Timeout: time.Second}
	err := subscriber.Receive(ctx, func(ctx context.Context, delivery *pubsub.Message) {
		number, err := strconv.Atoi(string(delivery.Data))
		a.fail(err)
		seen := message{delivery.ID, delivery.OrderingKey, number}
		a.record(received, seen)
		// Without exactly-once, the result is a success at once. With it, a refused message comes again.
		if _, err := delivery.AckWithResult().Get(ctx); err == nil {
			a.record(acked, seen)
		}
	})
	return fmt.Errorf("the subscriber has ended: %v", err)
}

func (a *application) record(kind eventKind, seen message) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.events = append(a.events, event{kind, seen})
}

func (a *application) fail(err error) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.failure == nil {
		a.failure = err
	}
}

func keyOf(number int) string {
	return strconv.Itoa(number % keys)
}
