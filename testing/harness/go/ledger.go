package harness

import (
	"slices"
	"sync"
	"testing"
)

// Ledger records what senders were confirmed and what consumers got. Its zero value is ready, and any
// goroutine may record.
type Ledger[T comparable] struct {
	mutex     sync.Mutex
	confirmed []T
	received  []T
	failure   error
}

// Confirm records that a send has succeeded.
func (l *Ledger[T]) Confirm(message T) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.confirmed = append(l.confirmed, message)
}

// Receive records a delivery.
func (l *Ledger[T]) Receive(message T) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.received = append(l.received, message)
}

// Fail records that a client has given up, unless err is nil. The next look at the ledger ends the test.
func (l *Ledger[T]) Fail(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.failure == nil {
		l.failure = err
	}
}

// History returns the records so far, in order and with repeats.
func (l *Ledger[T]) History(t *testing.T) (confirmed, received []T) {
	t.Helper()
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.failure != nil {
		t.Fatalf("a client has given up: %v", l.failure)
	}
	return slices.Clone(l.confirmed), slices.Clone(l.received)
}

// WaitForProgress waits until so many more messages were confirmed, and as many more received.
func (l *Ledger[T]) WaitForProgress(t *testing.T, count int) {
	t.Helper()
	confirmedBefore, receivedBefore := l.History(t)
	WaitUntil(t, "more messages are confirmed and received", func() bool {
		confirmed, received := l.History(t)
		return len(confirmed) >= len(confirmedBefore)+count && len(received) >= len(receivedBefore)+count
	})
}

// ExpectNothingLost waits until each confirmed message was received. Stop the senders first, but not the
// consumers.
func (l *Ledger[T]) ExpectNothingLost(t *testing.T) {
	t.Helper()
	var missing []T
	// Deferred, because a wait in vain ends the test.
	defer func() {
		if len(missing) > 0 {
			t.Errorf("lost: %v", missing)
		}
	}()
	WaitUntil(t, "each confirmed message is received", func() bool {
		confirmed, received := l.History(t)
		if len(confirmed) == 0 {
			t.Fatal("no message was confirmed")
		}
		missing = slices.DeleteFunc(confirmed, func(sent T) bool { return slices.Contains(received, sent) })
		return len(missing) == 0
	})
}
