// Amazon's SDK for Go uses three real nodes with access rules.
package sqs_test

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"phalanx.test/harness"
)

// The default of three attempts can end before a slow machine has elected a leader.
const attemptsMax = 20

type clients struct {
	queues *sqs.Client
	topics *sns.Client
}

// connect reads no variables or files, so its clients know no other address or credentials.
func connect(address string, user harness.User) clients {
	endpoint, keyID, secret := "http://"+address, user.KeyID, user.KeySecret
	config := aws.Config{
		BaseEndpoint: aws.String(endpoint),
		Region:       "us-east-1",
		Credentials:  credentials.NewStaticCredentialsProvider(keyID, secret, ""),
	}
	config.RetryMaxAttempts = attemptsMax
	queues, topics := sqs.NewFromConfig(config), sns.NewFromConfig(config)
	return clients{queues, topics}
}

// createQueue returns the queue's URL.
func (c clients) createQueue(t *testing.T, name string, attributes map[string]string) *string {
	t.Helper()
	queue, err := c.queues.CreateQueue(t.Context(), &sqs.CreateQueueInput{
		QueueName:  &name,
		Attributes: attributes,
	})
	check(t, err)
	return queue.QueueUrl
}

// createTopic returns the topic's ARN.
func (c clients) createTopic(t *testing.T, name string, attributes map[string]string) *string {
	t.Helper()
	topic, err := c.topics.CreateTopic(t.Context(), &sns.CreateTopicInput{Name: &name, Attributes: attributes})
	check(t, err)
	return topic.TopicArn
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
