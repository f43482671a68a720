// Package ibmmq lets net/http use the REST API of three real nodes, with TLS and access rules. Run it with
// testing/harness/test.
package ibmmq

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"testing"

	"phalanx.test/harness"
)

const (
	// stageMessages are confirmed and received before and after the kill.
	stageMessages       = 30
	reasonNotAuthorized = 2035
)

func TestRest(t *testing.T) {
	cluster := harness.Start(t, "ibmmq", "--shards=1", "--tls")
	cluster.Ask("", "queue", "create", "ORDERS")
	user := cluster.CreateUser("app", "send,receive", "ORDERS")
	leader := cluster.Leader("ORDERS")
	transport := &http.Transport{TLSClientConfig: cluster.TLSConfig(), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	orders := restQueue{
		client: &http.Client{Transport: transport, Timeout: harness.Timeout},
		// Not the leader: the API has no acknowledgement, so a get can lose a message with its node.
		server:   "https://" + cluster.Gateways[leader%len(cluster.Gateways)],
		name:     "ORDERS",
		user:     user.Name,
		password: user.Password,
	}

	t.Run("a text comes once", func(t *testing.T) {
		const text = "drei Ambosse für Jörg"
		expect(t, orders, http.MethodPost, text, http.StatusCreated)
		if body := expect(t, orders, http.MethodDelete, "", http.StatusOK); body != text {
			t.Fatalf("got %q", body)
		}
		expect(t, orders, http.MethodDelete, "", http.StatusNoContent)
	})
	t.Run("a missing right and a wrong password are told apart", func(t *testing.T) {
		body := expect(t, orders, http.MethodGet, "", http.StatusForbidden)
		var refusal struct{ Error [1]struct{ ReasonCode int } }
		err := json.Unmarshal([]byte(body), &refusal)
		if err != nil || refusal.Error[0].ReasonCode != reasonNotAuthorized {
			t.Fatalf("got %s: %v", body, err)
		}
		mistyped := orders
		mistyped.password = "mistyped"
		expect(t, mistyped, http.MethodPost, "anvils", http.StatusUnauthorized)
	})
	// No subtest, because only the test that has started the nodes may kill them.
	expectNoLoss(t, orders, func() { cluster.Kill(leader) })
}

func expectNoLoss(t *testing.T, queue restQueue, kill func()) {
	var ledger harness.Ledger[string]
	number := 0
	stopSender := repeat(func() {
		number++
		status, _, err := queue.call(http.MethodPost, "", strconv.Itoa(number))
		ledger.Fail(err)
		if status == http.StatusCreated {
			ledger.Confirm(strconv.Itoa(number))
		}
	})
	defer stopSender()
	stopReceiver := repeat(func() {
		status, body, err := queue.call(http.MethodDelete, "?wait=1000", "")
		ledger.Fail(err)
		if status == http.StatusOK {
			ledger.Receive(body)
		}
	})
	defer stopReceiver()
	ledger.WaitForProgress(t, stageMessages)
	kill()
	ledger.WaitForProgress(t, stageMessages)
	stopSender()
	ledger.ExpectNothingLost(t)
}

// repeat runs the step in a goroutine until stop is called, which waits for the last one.
func repeat(step func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			step()
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

// expect returns the body of the response.
func expect(t *testing.T, queue restQueue, method, text string, want int) string {
	t.Helper()
	status, body, err := queue.call(method, "", text)
	if err != nil || status != want {
		t.Fatalf("%s: got %d %s (%v), want %d", method, status, body, err, want)
	}
	return body
}
