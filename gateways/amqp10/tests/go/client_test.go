// Package amqp10 lets go-amqp use three real nodes with access rules. Run it with testing/harness/test.
package amqp10

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/Azure/go-amqp"
	"phalanx.test/harness"
)

// client is the session of one subtest. Its methods end the subtest at an error.
type client struct {
	*testing.T
	ctx     context.Context
	session *amqp.Session
}

func TestGoAmqp(t *testing.T) {
	cluster := harness.Start(t, "amqp10", "--shards=1", "--secured")
	user := cluster.CreateUser("shop", "send,receive,manage", "orders*", "send,receive", "topic:news/*",
		"receive", "amqp.temp", "send", "amqp.temp.*")
	cluster.Ask("", "queue", "create", "orders.dead")
	cluster.Ask("", "queue", "create", "orders.outcomes", "--dead-letter=orders.dead")
	cluster.Ask("", "queue", "create", "orders.short", "--length-max=1")
	run := func(name string, scenario func(client)) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
			defer cancel()
			client{T: t}.check(withSession(ctx, cluster.Gateways[0], user, func(session *amqp.Session) error {
				scenario(client{t, ctx, session})
				return nil
			}))
		})
	}
	run("the manual's example needs the right password", func(c client) {
		url := "amqp://" + cluster.Gateways[1]
		body, err := sendAndReceive(c.ctx, url, user.Name, user.Password)
		c.check(err)
		c.equal(string(body), "three anvils")
		if _, err := sendAndReceive(c.ctx, url, user.Name, "mistyped"); err == nil {
			c.Fatal("a wrong password was accepted")
		}
	})
	run("a message keeps its sections and types", keepsSections)
	run("each outcome has its effect", appliesOutcomes)
	run("a selector is confirmed and leaves the rest", selects)
	run("a reply reaches a dynamic address", replies)
	run("a subscriber gets what its wildcard matches", subscribes)
	run("a refusal has its condition and spares the session", refuses)
	// Last and no subtest, because only the test that has started the nodes may kill them.
	expectNoLossWhileNodesAreKilled(t, cluster, user)
}

// withSession connects for the time of the work.
func withSession(ctx context.Context, host string, user harness.User, work func(*amqp.Session) error) error {
	login := amqp.SASLTypePlain(user.Name, user.Password)
	connection, err := amqp.Dial(ctx, "amqp://"+host, &amqp.ConnOptions{SASLType: login})
	if err != nil {
		return err
	}
	defer connection.Close()
	session, err := connection.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	return work(session)
}

func (c client) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c client) equal(got, want any) {
	c.Helper()
	if !reflect.DeepEqual(got, want) {
		c.Fatalf("got %#v, want %#v", got, want)
	}
}

func (c client) expectCondition(err error, want amqp.ErrCond) {
	c.Helper()
	if refusal, ok := errors.AsType[*amqp.Error](err); !ok || refusal.Condition != want {
		c.Fatalf("got %v, want %s", err, want)
	}
}

func (c client) sender(address string) *amqp.Sender {
	c.Helper()
	sender, err := c.session.NewSender(c.ctx, address, nil)
	c.check(err)
	return sender
}

// send also puts each body into the property `body`, for selectors.
func (c client) send(address string, bodies ...string) {
	c.Helper()
	sender := c.sender(address)
	for _, body := range bodies {
		message := &amqp.Message{Value: body, ApplicationProperties: map[string]any{"body": body}}
		c.check(sender.Send(c.ctx, message, nil))
	}
}

func (c client) receiver(address string, options *amqp.ReceiverOptions) *amqp.Receiver {
	c.Helper()
	receiver, err := c.session.NewReceiver(c.ctx, address, options)
	c.check(err)
	return receiver
}

// expect returns the next message, unsettled. It must have this value as its body.
func (c client) expect(receiver *amqp.Receiver, value any) *amqp.Message {
	c.Helper()
	message, err := receiver.Receive(c.ctx, nil)
	c.check(err)
	c.equal(message.Value, value)
	return message
}
