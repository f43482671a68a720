package sqs_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	snstypes "github.com/aws/aws-sdk-go-v2/service/sns/types"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	"phalanx.test/harness"
)

func TestTheSDKUnderstandsResponses(t *testing.T) {
	cluster := harness.Start(t, "--secured", "--shards=1", "sqs")
	owner := connect(cluster.Gateways[0], cluster.CreateUser("owner", "send,receive,manage", "*"))
	reader := connect(cluster.Gateways[0], cluster.CreateUser("reader", "receive", "*"))
	t.Run("a batch has digests and failures", owner.checkBatch)
	t.Run("a paginator finds each queue", owner.checkPages)
	t.Run("errors have their types", owner.checkErrors)
	t.Run("errors about tags have their types", owner.checkTagErrors)
	t.Run("a user without the rule is denied", func(t *testing.T) {
		body := aws.String("m")
		url, topic := owner.createQueue(t, "closed", nil), owner.createTopic(t, "closed", nil)
		_, err := reader.queues.SendMessage(t.Context(), &sqs.SendMessageInput{QueueUrl: url, MessageBody: body})
		expectError[smithy.APIError](t, err, "AccessDenied")
		_, err = reader.topics.Publish(t.Context(), &sns.PublishInput{TopicArn: topic, Message: body})
		expectError[*snstypes.AuthorizationErrorException](t, err, "AuthorizationError")
	})
}

// The SDK compares the digests by itself.
func (c clients) checkBatch(t *testing.T) {
	const body, seal = "grüß <dich> & 😀\r\n", "\x00\xff"
	url := c.createQueue(t, "batch", nil)
	attributes := map[string]types.MessageAttributeValue{
		"seal": {DataType: aws.String("Binary"), BinaryValue: []byte(seal)},
	}
	sent, err := c.queues.SendMessageBatch(t.Context(), &sqs.SendMessageBatchInput{
		QueueUrl: url,
		Entries: []types.SendMessageBatchRequestEntry{
			{Id: aws.String("good"), MessageBody: aws.String(body), MessageAttributes: attributes},
			{Id: aws.String("bad"), MessageBody: aws.String("\x00")},
		},
	})
	check(t, err)
	expect(t, "the failed entry", *sent.Failed[0].Id, "bad")
	expect(t, "the sender's fault", sent.Failed[0].SenderFault, true)
	received, err := c.queues.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{
		QueueUrl:                    url,
		WaitTimeSeconds:             20,
		MessageAttributeNames:       []string{"All"},
		MessageSystemAttributeNames: []types.MessageSystemAttributeName{"All"},
	})
	check(t, err)
	message := received.Messages[0]
	expect(t, "the id", *message.MessageId, *sent.Successful[0].MessageId)
	expect(t, "the body", *message.Body, body)
	expect(t, "the attribute", string(message.MessageAttributes["seal"].BinaryValue), seal)
	expect(t, "the sender", message.Attributes["SenderId"], "user:owner")
}

func (c clients) checkPages(t *testing.T) {
	const count = 3
	for number := range count {
		c.createQueue(t, "page-"+strconv.Itoa(number), nil)
	}
	list := sqs.ListQueuesInput{QueueNamePrefix: aws.String("page-"), MaxResults: aws.Int32(2)}
	var urls []string
	for pages := sqs.NewListQueuesPaginator(c.queues, &list); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		check(t, err)
		urls = append(urls, page.QueueUrls...)
	}
	expect(t, "listed queues", len(urls), count)
}

func (c clients) checkErrors(t *testing.T) {
	ctx, missing := t.Context(), aws.String("missing")
	_, err := c.queues.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: missing})
	expectError[*types.QueueDoesNotExist](t, err, "AWS.SimpleQueueService.NonExistentQueue")
	url := c.createQueue(t, "errors", nil)
	_, err = c.queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: missing})
	expectError[*types.ReceiptHandleIsInvalid](t, err, "ReceiptHandleIsInvalid")
	topic := aws.String("arn:aws:sns:us-east-1:000000000000:missing")
	_, err = c.topics.Publish(ctx, &sns.PublishInput{TopicArn: topic, Message: missing})
	expectError[*snstypes.NotFoundException](t, err, "NotFound")
}

func (c clients) checkTagErrors(t *testing.T) {
	const tagsMax = 50
	ctx, topic := t.Context(), c.createTopic(t, "tagged", nil)
	var tags []snstypes.Tag
	for number := range tagsMax + 1 {
		tags = append(tags, snstypes.Tag{Key: aws.String(strconv.Itoa(number)), Value: aws.String("v")})
	}
	_, err := c.topics.TagResource(ctx, &sns.TagResourceInput{ResourceArn: topic, Tags: tags})
	expectError[*snstypes.TagLimitExceededException](t, err, "TagLimitExceeded")
	_, err = c.topics.CreateTopic(ctx, &sns.CreateTopicInput{Name: aws.String("overloaded"), Tags: tags})
	expectError[*snstypes.TagLimitExceededException](t, err, "TagLimitExceeded")

	missing := aws.String(*topic + "-missing")
	_, err = c.topics.TagResource(ctx, &sns.TagResourceInput{ResourceArn: missing, Tags: tags[:1]})
	expectError[*snstypes.ResourceNotFoundException](t, err, "ResourceNotFound")
	_, err = c.topics.UntagResource(ctx, &sns.UntagResourceInput{ResourceArn: missing, TagKeys: []string{"0"}})
	expectError[*snstypes.ResourceNotFoundException](t, err, "ResourceNotFound")
	_, err = c.topics.ListTagsForResource(ctx, &sns.ListTagsForResourceInput{ResourceArn: missing})
	expectError[*snstypes.ResourceNotFoundException](t, err, "ResourceNotFound")
}

func expectError[T smithy.APIError](t *testing.T, err error, code string) {
	t.Helper()
	if typed, ok := errors.AsType[T](err); !ok || typed.ErrorCode() != code {
		t.Errorf("got %v, want %T with the code %s", err, typed, code)
	}
}
