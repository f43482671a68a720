package rabbitmq10

import (
	"context"

	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)

// sendOrder is the example of the manual.
func sendOrder(ctx context.Context, uri string) (*rmq.PublishResult, error) {
	connection, err := rmq.Dial(ctx, uri, nil)
	if err != nil {
		return nil, err
	}
	defer connection.Close(ctx)
	_, err = connection.Management().DeclareQueue(ctx, &rmq.QuorumQueueSpecification{Name: "orders"})
	if err != nil {
		return nil, err
	}
	publisher, err := connection.NewPublisher(ctx, &rmq.QueueAddress{Queue: "orders"}, nil)
	if err != nil {
		return nil, err
	}
	return publisher.Publish(ctx, rmq.NewMessage([]byte("hello")))
}
