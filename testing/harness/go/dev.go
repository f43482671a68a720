package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// DevCluster is three nodes as `phalanx dev` starts them, without gateways.
type DevCluster struct {
	// Servers has the nodes' addresses for clients, separated by commas.
	Servers string
	// Data is the folder that `phalanx dev --data` was given.
	Data string
}

// StartDev returns when all nodes are ready. If the test fails, the output of `phalanx dev` is shown.
func StartDev(t *testing.T) DevCluster {
	t.Helper()
	command := exec.Command("python3", "-B", "-m", "phalanx_harness.remote_dev")
	command.Env = append(os.Environ(), "PYTHONPATH="+folder(t))
	remote := startRemote(t, command)
	servers := remote.readLine()
	directory := remote.readLine()
	t.Cleanup(func() {
		if t.Failed() {
			output, _ := os.ReadFile(filepath.Join(directory, "dev.log"))
			t.Logf("phalanx dev:\n%s", output)
		}
	})
	return DevCluster{Servers: servers, Data: filepath.Join(directory, "data")}
}
