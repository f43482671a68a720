// Checks what docs/guide/testing.md says about startPhalanx. Users need not copy this file.

package orders

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// If this variable is set, the test binary acts as a user's test: it starts a node with these options, prints
// the data directory, and is killed.
const childOptions = "CHILD_OPTIONS"

func TestAKilledTestLeavesNothingBehind(t *testing.T) {
	if options, isChild := os.LookupEnv(childOptions); isChild {
		fmt.Print(dataOf(startPhalanx(t, strings.Fields(options)...)))
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	data := runChild("")
	if !filepath.IsAbs(data) {
		t.Fatalf("the child printed %q", data)
	}
	// The timeout of `go test` ends this loop if the node stays.
	for exists(data) {
		time.Sleep(50 * time.Millisecond)
	}
}

func TestTheDataIsGoneWhenATestEnds(t *testing.T) {
	var data string
	t.Run("user", func(t *testing.T) {
		if data = dataOf(startPhalanx(t)); !exists(data) {
			t.Fatalf("%s does not exist", data)
		}
	})
	if exists(data) {
		t.Fatalf("%s still exists", data)
	}
}

func TestTwoNodesHaveTheirOwnPortsAndOptions(t *testing.T) {
	first := startPhalanx(t)
	second := startPhalanx(t, "--region", "eu-west-1")
	if first["AMQP_URL"] == second["AMQP_URL"] || second["AWS_REGION"] != "eu-west-1" {
		t.Fatalf("the nodes have %v and %v", first, second)
	}
}

func TestAFailedStartReportsTheReason(t *testing.T) {
	output := runChild("--apply missing.toml")
	if !strings.Contains(output, "did not start") || !strings.Contains(output, "missing.toml") {
		t.Fatal(output)
	}
}

func TestAMissingBinaryIsNamed(t *testing.T) {
	t.Setenv("PHALANX_BINARY", "no-such-phalanx")
	if output := runChild(""); !strings.Contains(output, `cannot run phalanx: exec: "no-such-phalanx"`) {
		t.Fatal(output)
	}
}

// runChild returns the output of a child, which always fails or is killed.
func runChild(options string) string {
	child := exec.Command(os.Args[0], "-test.run=TestAKilledTestLeavesNothingBehind")
	child.Env = append(os.Environ(), childOptions+"="+options)
	output, _ := child.CombinedOutput()
	return string(output)
}

func dataOf(environment map[string]string) string {
	return filepath.Dir(environment["SERVICEBUS_CA_FILE"])
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
