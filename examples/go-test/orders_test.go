package orders

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestAnOrderArrives(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	connection, err := amqp.Dial(startPhalanx(t)["AMQP_URL"])
	check(err)
	defer connection.Close()
	channel, err := connection.Channel()
	check(err)
	_, err = channel.QueueDeclare("orders", true, false, false, false, nil)
	check(err)
	check(channel.Publish("", "orders", false, false, amqp.Publishing{Body: []byte("three anvils")}))
	deliveries, err := channel.Consume("orders", "", true, false, false, false, nil)
	check(err)
	if body := string((<-deliveries).Body); body != "three anvils" {
		t.Fatalf("received %q", body)
	}
}
