// The example in the parent folder, built as its users build it: with its own go.mod and go.sum.
package example_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"phalanx.test/harness"
)

func TestExamplePassesGofmtAndVet(t *testing.T) {
	if differences := run(t.Context(), t, "gofmt", "-d", "."); differences != "" {
		t.Error(differences)
	}
	run(t.Context(), t, "go", "vet", "-mod=readonly", ".")
}

// The example itself fails if an order is missing, out of order or stored twice.
func TestEachOrderIsProcessedOnceWhileTheLeaderIsKilled(t *testing.T) {
	program := filepath.Join(t.TempDir(), "orders")
	run(t.Context(), t, "go", "build", "-mod=readonly", "-o", program, ".")
	cluster := harness.StartDev(t)

	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	output := run(ctx, t, program, "-servers", cluster.Servers, "-kill-leader", cluster.Data)
	t.Log(output)
	for _, step := range []string{"kill node", "twice under one request id", "50 orders sent", "queue empty"} {
		if !strings.Contains(output, step) {
			t.Errorf("the example did not report %q", step)
		}
	}
}

// run returns the output of a command in the example's folder, which must succeed.
func run(ctx context.Context, t *testing.T, program string, arguments ...string) string {
	t.Helper()
	command := exec.CommandContext(ctx, program, arguments...)
	command.Dir = ".."
	output, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
	return string(output)
}
