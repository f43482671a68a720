package amqp091

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func sendOrder(url string) error {
	connection, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if err := channel.Confirm(false); err != nil {
		return err
	}
	if _, err := channel.QueueDeclare("orders", true, false, false, false, nil); err != nil {
		return err
	}
	order := amqp.Publishing{Body: []byte("three anvils")}
	confirm, err := channel.PublishWithDeferredConfirm("", "orders", false, false, order)
	if err == nil && !confirm.Wait() {
		return errors.New("the order was not confirmed")
	}
	return err
}

func (s suite) example(t *testing.T) {
	check(t, sendOrder(urlOf(s.app, s.cluster.Gateways[1])))
	order, _, err := s.channel(t, s.reader).Get("orders", true)
	check(t, err)
	equal(t, string(order.Body), "three anvils")
}
