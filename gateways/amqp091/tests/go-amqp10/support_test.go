package rabbitmq10

import (
	"context"
	"fmt"
	"strings"
	"testing"

	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
	"phalanx.test/harness"
)

// client is a connection whose errors end its test.
type client struct {
	*rmq.AmqpConnection
	t   *testing.T
	ctx context.Context
}

func uri(user harness.User, address string) string {
	return fmt.Sprintf("amqp://%s:%s@%s", user.Name, user.Password, address)
}

func connect(t *testing.T, uri string) client {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	t.Cleanup(cancel)
	connection, err := rmq.Dial(ctx, uri, nil)
	c := client{connection, t, ctx}
	c.check(err)
	t.Cleanup(func() { connection.Close(ctx) })
	return c
}

func (c client) declare(queue string) {
	c.t.Helper()
	_, err := c.Management().DeclareQueue(c.ctx, &rmq.QuorumQueueSpecification{Name: queue})
	c.check(err)
}

func (c client) publisher(queue string) *rmq.Publisher {
	c.t.Helper()
	publisher, err := c.NewPublisher(c.ctx, &rmq.QueueAddress{Queue: queue}, nil)
	c.check(err)
	return publisher
}

// consumer gets the next message only when the last one is settled.
func (c client) consumer(queue string) *rmq.Consumer {
	c.t.Helper()
	consumer, err := c.NewConsumer(c.ctx, queue, &rmq.ConsumerOptions{InitialCredits: 1})
	c.check(err)
	return consumer
}

func (c client) send(queue, body string) {
	c.t.Helper()
	c.expectAccepted(c.publisher(queue).Publish(c.ctx, rmq.NewMessage([]byte(body))))
}

func (c client) expect(consumer *rmq.Consumer, body string) *rmq.DeliveryContext {
	c.t.Helper()
	delivery, err := consumer.Receive(c.ctx)
	c.check(err)
	if got := string(delivery.Message().GetData()); got != body {
		c.t.Fatalf("got %q, want %q", got, body)
	}
	return delivery
}

func (c client) expectAccepted(result *rmq.PublishResult, err error) {
	c.t.Helper()
	if !isAccepted(result, err) {
		c.t.Fatalf("the message was not accepted: %v, %v", result, err)
	}
}

func (c client) expectError(err error, part string) {
	c.t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		c.t.Fatalf("got the error %v, want one with %q", err, part)
	}
}

func (c client) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func isAccepted(result *rmq.PublishResult, err error) bool {
	if err != nil {
		return false
	}
	_, accepted := result.Outcome.(*rmq.StateAccepted)
	return accepted
}
