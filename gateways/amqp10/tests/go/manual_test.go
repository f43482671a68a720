package amqp10

import (
	"context"

	"github.com/Azure/go-amqp"
)

// sendAndReceive connects to a URL such as "amqp://127.0.0.1:5672".
func sendAndReceive(ctx context.Context, url, user, password string) ([]byte, error) {
	connection, err := amqp.Dial(ctx, url, &amqp.ConnOptions{SASLType: amqp.SASLTypePlain(user, password)})
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	session, err := connection.NewSession(ctx, nil)
	if err != nil {
		return nil, err
	}
	sender, err := session.NewSender(ctx, "orders", nil)
	if err != nil {
		return nil, err
	}
	if err := sender.Send(ctx, amqp.NewMessage([]byte("three anvils")), nil); err != nil {
		return nil, err
	}
	receiver, err := session.NewReceiver(ctx, "orders", nil)
	if err != nil {
		return nil, err
	}
	// The node stores the outcomes before it confirms the close.
	defer receiver.Close(ctx)
	message, err := receiver.Receive(ctx, nil)
	if err != nil {
		return nil, err
	}
	return message.GetData(), receiver.AcceptMessage(ctx, message)
}
