package harness

import (
	"testing"
	"time"
)

// Timeout is the limit for each wait. It only keeps a broken run from going on for ever.
const Timeout = 2 * time.Minute

const pollInterval = 100 * time.Millisecond

// WaitUntil returns when the condition is true, or ends the test after Timeout.
func WaitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(Timeout)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting until %s", Timeout, what)
		}
		time.Sleep(pollInterval)
	}
}
