// Package rabbitmq10 runs RabbitMQ's Go client for AMQP 1.0 on three real nodes with access rules.
package rabbitmq10

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
	"phalanx.test/harness"
)

// retryPause is the pause after a call that has failed while the client recovers.
const retryPause = 100 * time.Millisecond

func TestClient(t *testing.T) {
	cluster := harness.Start(t, "--secured", "--shards=1", "amqp",
		"management_listen = '127.0.0.1:{second_port}'",
		"amqp10_direct_reply_to = true", "[gateway.amqp10]", "listen = '{address}'")
	owner := cluster.CreateUser("owner", "send,receive,manage", "*")
	first := uri(owner, cluster.Gateways[0])
	second := uri(owner, cluster.Gateways[1])
	limited := uri(cluster.CreateUser("sender", "send", "inbox"), cluster.Gateways[1])
	api := fmt.Sprintf("http://%s:%s@%s/api", owner.Name, owner.Password, cluster.SecondAddress(1))

	t.Run("the example of the manual stores its message", func(t *testing.T) {
		c := connect(t, first)
		c.expectAccepted(sendOrder(c.ctx, first))
		c.expect(c.consumer("orders"), "hello")
	})
	t.Run("a user can do only what its rules allow", func(t *testing.T) {
		checkRules(connect(t, first), connect(t, limited))
	})
	t.Run("a send to a deleted queue is an error", func(t *testing.T) {
		sendToDeletedQueue(connect(t, first))
	})
	t.Run("a policy delays the retries of an open consumer", func(t *testing.T) {
		delayByPolicy(connect(t, first), api)
	})
	t.Run("a direct reply comes from another node", func(t *testing.T) {
		replyDirectly(connect(t, first), connect(t, second))
	})
	t.Run("a stream is read from each start, and by its filter, on another node", func(t *testing.T) {
		readStream(connect(t, first), connect(t, second))
	})
	t.Run("a filter expression on a stream is applied or refused", func(t *testing.T) {
		filterByExpression(connect(t, first))
	})
	// It is no subtest, because only the test that has started the cluster may call it.
	loseNothingWithTheLeader(t, cluster, owner)
}

func checkRules(owner, sender client) {
	owner.declare("inbox")
	sender.send("inbox", "m")
	_, err := sender.NewConsumer(sender.ctx, "inbox", nil)
	sender.expectError(err, "amqp:unauthorized-access")
	sender.expectError(sender.Management().DeleteQueue(sender.ctx, "inbox"), "403")
	owner.expect(owner.consumer("inbox"), "m")
}

func sendToDeletedQueue(c client) {
	c.declare("gone")
	publisher := c.publisher("gone")
	c.check(c.Management().DeleteQueue(c.ctx, "gone"))
	_, err := publisher.Publish(c.ctx, rmq.NewMessage([]byte("m")))
	c.expectError(err, "amqp:resource-deleted")
}

func delayByPolicy(c client, api string) {
	c.declare("retries")
	c.send("retries", "first")
	c.send("retries", "second")
	consumer := c.consumer("retries")
	held := c.expect(consumer, "first")

	policy := `{"pattern": "^retries$",
		"definition": {"delayed-retry-type": "all", "delayed-retry-min": 3600000}}`
	request, err := http.NewRequest(http.MethodPut, api+"/policies/%2F/retry", strings.NewReader(policy))
	c.check(err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request.WithContext(c.ctx))
	c.check(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		c.t.Fatalf("the policy got %s", response.Status)
	}
	c.check(held.Requeue(c.ctx))
	c.expect(consumer, "second")
}

func replyDirectly(c, server client) {
	c.declare("requests")
	echo := func(_ context.Context, request *amqp.Message) (*amqp.Message, error) {
		return rmq.NewMessage(request.GetData()), nil
	}
	responder, err := server.NewResponder(c.ctx, rmq.ResponderOptions{RequestQueue: "requests", Handler: echo})
	c.check(err)
	defer responder.Close(c.ctx)
	requester, err := c.NewRequester(c.ctx, &rmq.RequesterOptions{
		RequestQueueName: "requests",
		RequestTimeout:   harness.Timeout,
		DirectReplyTo:    true,
	})
	c.check(err)
	defer requester.Close(c.ctx)
	replies, err := requester.Publish(c.ctx, requester.Message([]byte("ping")))
	c.check(err)
	if reply := <-replies; reply == nil || string(reply.GetData()) != "ping" {
		c.t.Fatalf("the reply is %v", reply)
	}
	queue, err := requester.GetReplyQueue()
	c.check(err)
	_, err = server.Management().QueueInfo(c.ctx, queue)
	c.check(err)
}

func readStream(writer, reader client) {
	_, err := writer.Management().DeclareQueue(writer.ctx, &rmq.StreamQueueSpecification{Name: "events"})
	writer.check(err)
	publisher := writer.publisher("events")
	colours := []string{"red", "green", "red", "blue"}
	publish := func(colour string) {
		message := rmq.NewMessage([]byte(colour))
		message.Annotations = amqp.Annotations{"x-stream-filter-value": colour}
		writer.expectAccepted(publisher.Publish(writer.ctx, message))
	}
	for _, colour := range colours {
		publish(colour)
	}
	onlyRed := &rmq.StreamFilterOptions{Values: []string{"red"}}
	readings := []struct {
		options rmq.StreamConsumerOptions
		offsets []int64
	}{
		{rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}}, []int64{0, 1, 2, 3, 4}},
		{rmq.StreamConsumerOptions{Offset: &rmq.OffsetValue{Offset: 2}}, []int64{2, 3, 4}},
		{rmq.StreamConsumerOptions{Offset: &rmq.OffsetLast{}}, []int64{3, 4}},
		{rmq.StreamConsumerOptions{Offset: &rmq.OffsetNext{}}, []int64{4}},
		{rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}, StreamFilterOptions: onlyRed}, []int64{0, 2, 4}},
	}
	consumers := make([]*rmq.Consumer, len(readings))
	for index, reading := range readings {
		consumers[index], err = reader.NewConsumer(reader.ctx, "events", &reading.options)
		reader.check(err)
	}
	colours = append(colours, "red")
	publish("red")
	for index, reading := range readings {
		for _, offset := range reading.offsets {
			delivery := reader.expect(consumers[index], colours[offset])
			if got := delivery.Message().Annotations["x-stream-offset"]; got != offset {
				reader.t.Fatalf("consumer %d got the offset %v, want %d", index, got, offset)
			}
			reader.check(delivery.Accept(reader.ctx))
		}
	}
}

// filterByExpression is needed because this client does not check which filters the attach's answer has.
func filterByExpression(c client) {
	_, err := c.Management().DeclareQueue(c.ctx, &rmq.StreamQueueSpecification{Name: "mixed"})
	c.check(err)
	c.send("mixed", "unwanted")
	wanted := rmq.NewMessage([]byte("wanted"))
	wanted.ApplicationProperties = map[string]any{"colour": "red"}
	c.expectAccepted(c.publisher("mixed").Publish(c.ctx, wanted))
	for _, filter := range []rmq.StreamFilterOptions{
		{ApplicationProperties: wanted.ApplicationProperties},
		{SQL: "colour = 'red'"},
	} {
		options := &rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}, StreamFilterOptions: &filter}
		if consumer, err := c.NewConsumer(c.ctx, "mixed", options); err == nil {
			c.expect(consumer, "wanted")
		} else {
			c.expectError(err, "amqp:not-implemented")
		}
	}
}

// loseNothingWithTheLeader kills the node that has both the client's connection and the queue's leader.
func loseNothingWithTheLeader(t *testing.T, cluster *harness.Cluster, user harness.User) {
	connect(t, uri(user, cluster.Gateways[0])).declare("jobs")
	leader := cluster.Leader("jobs")
	c := connect(t, uri(user, cluster.StartBalancer(leader, leader%3+1)))
	publisher := c.publisher("jobs")
	consumer := c.consumer("jobs")

	var ledger harness.Ledger[string]
	var sender sync.WaitGroup
	sending, stopSending := context.WithCancel(t.Context())
	defer stopSending()
	sender.Go(func() {
		for number := 0; sending.Err() == nil; number++ {
			body := strconv.Itoa(number)
			if isAccepted(publisher.Publish(sending, rmq.NewMessage([]byte(body)))) {
				ledger.Confirm(body)
			} else {
				time.Sleep(retryPause)
			}
		}
	})
	go func(ctx context.Context) {
		for ctx.Err() == nil {
			delivery, err := consumer.Receive(ctx)
			if err == nil {
				ledger.Receive(string(delivery.Message().GetData()))
				err = delivery.Accept(ctx)
			}
			if err != nil {
				time.Sleep(retryPause)
			}
		}
	}(t.Context())

	ledger.WaitForProgress(t, 20)
	cluster.Kill(leader)
	ledger.WaitForProgress(t, 20)
	stopSending()
	sender.Wait()
	ledger.ExpectNothingLost(t)
}
