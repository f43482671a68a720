package harness

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// remote is a process of the Python harness. It stops its nodes when its standard input is closed, so they
// do not outlive a test that panics or is killed.
type remote struct {
	t      *testing.T
	input  io.Writer
	output *bufio.Reader
}

func startRemote(t *testing.T, command *exec.Cmd) *remote {
	t.Helper()
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		if err := command.Wait(); err != nil {
			t.Errorf("the harness failed: %v", err)
		}
	})
	return &remote{t: t, input: input, output: bufio.NewReader(output)}
}

func (r *remote) readLine() string {
	r.t.Helper()
	line, err := r.output.ReadString('\n')
	if err != nil {
		r.t.Fatalf("the harness has ended without a response: %v", err)
	}
	return strings.TrimSuffix(line, "\n")
}

// folder returns the path of testing/harness.
func folder(t *testing.T) string {
	t.Helper()
	path := os.Getenv("PHALANX_HARNESS")
	if path == "" {
		t.Fatal("PHALANX_HARNESS is not set: run this test with testing/harness/test")
	}
	return path
}
