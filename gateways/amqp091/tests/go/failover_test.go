package amqp091

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"phalanx.test/harness"
)

const (
	// Messages that must pass before the kill, and again after it.
	progress       = 100
	reconnectPause = 100 * time.Millisecond
)

// The killed node leads the queue, and serves both clients.
func (s suite) nothingIsLostWithTheClientsNode(t *testing.T) {
	must(s.channel(t, s.app).QueueDeclare("numbers", true, false, false, false, quorum))
	leader := s.cluster.Leader("numbers")
	address := s.cluster.StartBalancer(leader, leader%3+1)
	var ledger harness.Ledger[string]

	stopConsumer := keepConnected(urlOf(s.reader, address), func(channel *amqp.Channel) {
		deliveries, err := channel.Consume("numbers", "", false, false, false, false, nil)
		if err != nil {
			return
		}
		for delivery := range deliveries {
			ledger.Receive(string(delivery.Body))
			delivery.Ack(false)
		}
	})
	defer stopConsumer()
	number := 0
	stopPublisher := keepConnected(urlOf(s.app, address), func(channel *amqp.Channel) {
		for publish(channel, "numbers", amqp.Publishing{Body: []byte(strconv.Itoa(number))}) {
			ledger.Confirm(strconv.Itoa(number))
			number++
		}
	})
	defer stopPublisher()

	ledger.WaitForProgress(t, progress)
	s.cluster.Kill(leader)
	ledger.WaitForProgress(t, progress)
	stopPublisher()
	ledger.ExpectNothingLost(t)
}

// keepConnected gives work a new channel with confirms whenever it returns.
func keepConnected(url string, work func(*amqp.Channel)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(reconnectPause) {
			connection, err := amqp.Dial(url)
			if err != nil {
				continue
			}
			forget := context.AfterFunc(ctx, func() { connection.Close() })
			if channel, err := connection.Channel(); err == nil && channel.Confirm(false) == nil {
				work(channel)
			}
			forget()
			connection.Close()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
