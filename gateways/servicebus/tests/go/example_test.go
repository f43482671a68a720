package servicebus

import (
	"context"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
)

// sendOrder is the example of the manual.
func sendOrder(ctx context.Context, text string) error {
	client, err := azservicebus.NewClientFromConnectionString(text, nil)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	sender, err := client.NewSender("orders", nil)
	if err != nil {
		return err
	}
	return sender.SendMessage(ctx, &azservicebus.Message{Body: []byte("three anvils")}, nil)
}
