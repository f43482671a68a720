package sqs_test

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"phalanx.test/harness"
)

// Messages that must pass before the kill, after it, and after the restart.
const progress = 15

func TestATopicFeedsAQueueOnceAndInOrderWhileTheClientsNodeIsKilled(t *testing.T) {
	const name = "orders.fifo"
	cluster := harness.Start(t, "--secured", "--shards=1", "sqs")
	user := cluster.CreateUser("shop", "send,receive,manage", "orders.*")
	client := connect(cluster.Gateways[0], user)
	// No timeout ends during the test, so a retry must bring the messages of a lost response.
	url := client.createQueue(t, name, map[string]string{"FifoQueue": "true", "VisibilityTimeout": "900"})
	topic := client.createTopic(t, name, map[string]string{"FifoTopic": "true"})
	_, err := client.topics.Subscribe(t.Context(), &sns.SubscribeInput{
		TopicArn:   topic,
		Protocol:   aws.String("sqs"),
		Endpoint:   aws.String("arn:aws:sqs:us-east-1:000000000000:" + name),
		Attributes: map[string]string{"RawMessageDelivery": "true"},
	})
	check(t, err)

	leader := cluster.Leader(name)
	client = connect(cluster.StartBalancer(leader, leader%len(cluster.Gateways)+1), user)
	var ledger harness.Ledger[string]
	var isStopping atomic.Bool
	var publisher sync.WaitGroup
	publisher.Go(func() { ledger.Fail(client.publish(t.Context(), topic, &ledger, &isStopping)) })
	go func() { ledger.Fail(client.consume(t.Context(), url, &ledger)) }()

	ledger.WaitForProgress(t, progress)
	cluster.Kill(leader)
	ledger.WaitForProgress(t, progress)
	cluster.Restart(leader)
	ledger.WaitForProgress(t, progress)
	isStopping.Store(true)
	publisher.Wait()
	ledger.ExpectNothingLost(t)
	if confirmed, received := ledger.History(t); !slices.Equal(confirmed, received) {
		t.Errorf("confirmed %v, but received %v", confirmed, received)
	}
}

func (c clients) publish(
	ctx context.Context, topic *string, ledger *harness.Ledger[string], isStopping *atomic.Bool,
) error {
	for number := 0; !isStopping.Load(); number++ {
		body := strconv.Itoa(number)
		_, err := c.topics.Publish(ctx, &sns.PublishInput{
			TopicArn:               topic,
			Message:                &body,
			MessageGroupId:         aws.String("customer-17"),
			MessageDeduplicationId: &body,
		})
		if err != nil {
			return err
		}
		ledger.Confirm(body)
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

func (c clients) consume(ctx context.Context, url *string, ledger *harness.Ledger[string]) error {
	receive := sqs.ReceiveMessageInput{QueueUrl: url, MaxNumberOfMessages: 10, WaitTimeSeconds: 20}
	for {
		received, err := c.queues.ReceiveMessage(ctx, &receive)
		if err != nil {
			return err
		}
		for _, message := range received.Messages {
			ledger.Receive(*message.Body)
			done := sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: message.ReceiptHandle}
			if _, err := c.queues.DeleteMessage(ctx, &done); err != nil {
				return err
			}
		}
	}
}
