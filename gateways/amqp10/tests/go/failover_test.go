package amqp10

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	"phalanx.test/harness"
)

const (
	failoverQueue  = "orders.failover"
	reconnectDelay = 250 * time.Millisecond
	// stageMessages are confirmed and received before and after each kill.
	stageMessages = 30
)

// Each node dies once, so the leader and the node of each connection do.
func expectNoLossWhileNodesAreKilled(t *testing.T, cluster *harness.Cluster, user harness.User) {
	var ledger harness.Ledger[string]
	balancer := cluster.StartBalancer(1, 2, 3)
	number := 0
	stopSender := keepConnected(t, balancer, user, func(ctx context.Context, session *amqp.Session) error {
		sender, err := session.NewSender(ctx, failoverQueue, nil)
		for err == nil {
			number++
			body := strconv.Itoa(number)
			if err = sender.Send(ctx, amqp.NewMessage([]byte(body)), nil); err == nil {
				ledger.Confirm(body)
			}
		}
		return err
	})
	keepConnected(t, balancer, user, func(ctx context.Context, session *amqp.Session) error {
		receiver, err := session.NewReceiver(ctx, failoverQueue, &amqp.ReceiverOptions{Credit: 100})
		for err == nil {
			var message *amqp.Message
			if message, err = receiver.Receive(ctx, nil); err == nil {
				ledger.Receive(string(message.GetData()))
				err = receiver.AcceptMessage(ctx, message)
			}
		}
		return err
	})
	ledger.WaitForProgress(t, stageMessages)
	for node := 1; node <= len(cluster.Gateways); node++ {
		cluster.Kill(node)
		ledger.WaitForProgress(t, stageMessages)
		cluster.Restart(node)
	}
	stopSender()
	ledger.ExpectNothingLost(t)
}

// keepConnected repeats the work on new connections, because go-amqp does not reconnect. It stops with the
// test at the latest.
func keepConnected(
	t *testing.T, host string, user harness.User, work func(context.Context, *amqp.Session) error,
) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			err := withSession(ctx, host, user, func(session *amqp.Session) error { return work(ctx, session) })
			t.Logf("a connection has ended: %v", err)
			time.Sleep(reconnectDelay)
		}
	}()
	stop = func() {
		cancel()
		<-stopped
	}
	t.Cleanup(stop)
	return stop
}
