// Unmodified Kafka clients for Go use three real nodes.
package kafka_test

import (
	"context"
	"testing"

	"phalanx.test/harness"
)

// startBrokers returns the bootstrap servers. Like those of ../clients, the nodes have two listeners.
func startBrokers(t *testing.T) []string {
	t.Helper()
	external := "external_listen='127.0.0.1:{second_port}'"
	return harness.Start(t, "--shards=2", "kafka", "initial_rebalance_delay_ms=0", external).Gateways
}

func withTimeout(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
