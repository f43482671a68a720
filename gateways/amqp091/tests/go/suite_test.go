// RabbitMQ's clients for Go use three real nodes with access rules. Run it with testing/harness/test.
package amqp091

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	amqp "github.com/rabbitmq/amqp091-go"
	"phalanx.test/harness"
)

var quorum = amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum}

type suite struct {
	cluster *harness.Cluster
	// app may use all queues, and reader may only receive.
	app    harness.User
	reader harness.User
	// Both are clients of the management API of node 1.
	appAPI    *rabbithole.Client
	readerAPI *rabbithole.Client
}

func TestClients(t *testing.T) {
	cluster := harness.Start(t, "--secured", "--shards=1", "amqp",
		"management_listen = '127.0.0.1:{second_port}'", "[gateway.amqp10]", "listen = '{address}'")
	s := suite{
		cluster: cluster,
		app:     cluster.CreateUser("app", "send,receive,manage", "*"),
		reader:  cluster.CreateUser("reader", "receive", "*"),
	}
	api := "http://" + cluster.SecondAddress(1)
	s.appAPI = must(rabbithole.NewClient(api, s.app.Name, s.app.Password))
	s.readerAPI = must(rabbithole.NewClient(api, s.reader.Name, s.reader.Password))

	t.Run("the example of the manual gets its message", s.example)
	t.Run("headers keep their types also in a dead letter", s.deadLetter)
	t.Run("returns and nacks reach the publisher", s.refusals)
	t.Run("access rules hold", s.access)
	t.Run("the API's client reads what it has declared", s.declarations)
	t.Run("the API names a missing listener", s.listeners)
	t.Run("the API shows which consumer is on standby", s.standby)
	t.Run("the API shows and closes a connection of AMQP 1.0", s.amqp10)
	// No subtest, because it controls the cluster.
	s.nothingIsLostWithTheClientsNode(t)
}

func urlOf(user harness.User, address string) string {
	return fmt.Sprintf("amqp://%s:%s@%s/", user.Name, user.Password, address)
}

func (s suite) channel(t *testing.T, user harness.User) *amqp.Channel {
	connection := must(amqp.Dial(urlOf(user, s.cluster.Gateways[0])))
	t.Cleanup(func() { connection.Close() })
	channel := must(connection.Channel())
	check(t, channel.Confirm(false))
	return channel
}

// publish returns whether the message was confirmed.
func publish(channel *amqp.Channel, queue string, message amqp.Publishing) bool {
	confirm, err := channel.PublishWithDeferredConfirm("", queue, true, false, message)
	return err == nil && confirm.Wait()
}

// must is for the steps that prepare a check.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func next[T any](t *testing.T, events <-chan T) T {
	t.Helper()
	select {
	case event, isOpen := <-events:
		equal(t, isOpen, true)
		return event
	case <-time.After(harness.Timeout):
		panic("nothing has arrived in " + t.Name())
	}
}
