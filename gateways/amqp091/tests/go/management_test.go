package amqp091

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	amqp "github.com/rabbitmq/amqp091-go"
	"phalanx.test/harness"
)

// The client decodes into typed fields, so a member of another type fails the whole call.
func (s suite) declarations(t *testing.T) {
	api := s.appAPI
	must(api.DeclareExchange("/", "events", rabbithole.ExchangeSettings{Type: "topic", Durable: true}))
	must(api.DeclareQueue("/", "audit", rabbithole.QueueSettings{Type: "quorum", Durable: true}))
	must(api.DeclareBinding("/", rabbithole.BindingInfo{
		Source:          "events",
		Destination:     "audit",
		DestinationType: "queue",
		RoutingKey:      "order.#",
	}))
	limit := rabbithole.PolicyDefinition{"max-length": 5}
	must(api.PutPolicy("/", "cap", rabbithole.Policy{Pattern: "^audit", ApplyTo: "all", Definition: limit}))
	equal(t, publish(s.channel(t, s.app), "audit", amqp.Publishing{}), true)

	queue := must(api.GetQueue("/", "audit"))
	equal(t, []any{queue.Type, queue.Policy, queue.Messages}, []any{"quorum", "cap", 1})
	equal(t, must(api.GetExchange("/", "events")).Type, "topic")
	equal(t, must(api.Whoami()).Name, s.app.Name)
	must(api.Overview())
	must(api.ListVhosts())
	must(api.ListChannels())
	must(api.ListDefinitions())

	must(api.DeleteBinding("/", must(api.ListQueueBindingsBetween("/", "events", "audit"))[0]))
	equal(t, len(must(api.ListQueueBindingsBetween("/", "events", "audit"))), 0)
	_, err := api.SetClusterName(rabbithole.ClusterName{Name: "mine"})
	equal(t, fmt.Sprint(err), "Error: API responded with a 401 Unauthorized")
}

func (s suite) listeners(t *testing.T) {
	status, err := s.appAPI.HealthCheckProtocolListener(rabbithole.MQTT)
	check(t, err)
	equal(t, status.Missing, "mqtt")
	equal(t, must(s.appAPI.HealthCheckProtocolListener(rabbithole.AMQP10)).Status, "ok")
}

func (s suite) standby(t *testing.T) {
	channel := s.channel(t, s.app)
	single := amqp.Table{amqp.SingleActiveConsumerArg: true}
	must(channel.QueueDeclare("single", true, false, false, false, single))
	for _, tag := range []string{"first", "second"} {
		must(channel.Consume("single", tag, false, false, false, false, nil))
	}
	isActive := map[string]bool{}
	for _, consumer := range *must(s.appAPI.GetQueue("/", "single")).ConsumerDetails {
		isActive[consumer.ConsumerTag] = consumer.Active
	}
	equal(t, isActive, map[string]bool{"first": true, "second": false})
}

func (s suite) amqp10(t *testing.T) {
	channel := s.channel(t, s.app)
	must(channel.QueueDeclare("linked", true, false, false, false, nil))
	equal(t, publish(channel, "linked", amqp.Publishing{Body: []byte("held")}), true)
	ctx := t.Context()
	options := amqp10.ConnOptions{Properties: map[string]any{"connection_name": "worker"}}
	connection := must(amqp10.Dial(ctx, urlOf(s.app, s.cluster.Gateways[0]), &options))
	defer connection.Close()
	receiver := must(must(connection.NewSession(ctx, nil)).NewReceiver(ctx, "/queues/linked", nil))
	must(receiver.Receive(ctx, nil))

	found := connectionsOfAMQP10(s.appAPI)
	equal(t, len(found), 1)
	listed := found[0]
	equal(t, fmt.Sprintf("%s:%d", listed.Host, listed.Port), s.cluster.Gateways[0])
	equal[any](t, listed.ClientProperties["connection_name"], "worker")
	equal(t, slices.ContainsFunc(must(s.appAPI.ListConsumers()), func(one rabbithole.ConsumerInfo) bool {
		return one.Queue.Name == "linked" && one.ChannelDetails.ConnectionName == listed.Name
	}), true)
	equal(t, len(connectionsOfAMQP10(s.readerAPI)), 0)
	equal(t, must(s.readerAPI.CloseConnection(listed.Name)).StatusCode, 404)

	equal(t, must(s.appAPI.CloseConnection(listed.Name)).StatusCode, 204)
	<-connection.Done()
	var closed *amqp10.ConnError
	equal(t, errors.As(connection.Err(), &closed), true)
	equal(t, closed.RemoteErr.Condition, amqp10.ErrCondConnectionForced)
	equal(t, closed.RemoteErr.Description, `Connection forced: "Closed via management plugin"`)
	equal(t, len(connectionsOfAMQP10(s.appAPI)), 0)
	harness.WaitUntil(t, "the message is back", func() bool {
		return must(s.appAPI.GetQueue("/", "linked")).MessagesReady == 1
	})
}

func connectionsOfAMQP10(api *rabbithole.Client) []rabbithole.ConnectionInfo {
	return slices.DeleteFunc(must(api.ListConnections()), func(one rabbithole.ConnectionInfo) bool {
		return one.Protocol != "AMQP 1-0"
	})
}
