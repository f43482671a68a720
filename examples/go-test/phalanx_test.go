package orders

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// startPhalanx starts an empty node on free ports, and returns its addresses by variable name, such as
// AMQP_URL. The node stops when the test ends, or when the test process exits or is killed.
func startPhalanx(t testing.TB, options ...string) map[string]string {
	t.Helper()
	args := []string{"dev", "--nodes=1", "--port=0", "--output=json", "--until-stdin-closes"}
	binary := cmp.Or(os.Getenv("PHALANX_BINARY"), "phalanx")
	dev := exec.CommandContext(t.Context(), binary, append(args, options...)...)
	dev.Cancel = func() error { return dev.Process.Signal(syscall.SIGTERM) }
	dev.WaitDelay = 30 * time.Second
	var log strings.Builder
	dev.Stderr = &log
	_, stdinErr := dev.StdinPipe() // stays open until dev.Wait returns
	stdout, stdoutErr := dev.StdoutPipe()
	if err := cmp.Or(stdinErr, stdoutErr, dev.Start()); err != nil {
		t.Fatalf("cannot run phalanx: %v", err)
	}
	t.Cleanup(func() { _ = dev.Wait() })
	timeout := time.AfterFunc(2*time.Minute, func() { _ = dev.Process.Kill() })
	defer timeout.Stop()
	var ready struct{ Environment map[string]string }
	if json.NewDecoder(stdout).Decode(&ready) != nil {
		status := dev.Wait()
		t.Fatalf("phalanx dev did not start: %v\n%s", status, &log)
	}
	return ready.Environment
}
