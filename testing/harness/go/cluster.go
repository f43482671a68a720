// Package harness starts real nodes for a Go test, and stops them when the test ends.
//
// It knows no protocol and no configuration file: the Python harness runs the nodes, and
// phalanx_harness/remote.py describes the requests. Run such tests with `testing/harness/test FOLDER`.
package harness

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Cluster is three nodes, numbered from 1. A method that fails ends the test that started them, so call
// them only from that test's goroutine.
type Cluster struct {
	// Gateways has the address of each node's gateway. That of node 1 is the first.
	Gateways []string

	remote *remote
}

// Start returns when all nodes are ready. The arguments are those of `testing/harness/cluster`, such as
// "kafka", "partitions=4", "--shards=2". If the test fails, the ends of the nodes' logs are shown.
func Start(t *testing.T, arguments ...string) *Cluster {
	t.Helper()
	remote := startRemote(t, exec.Command(filepath.Join(folder(t), "cluster"), arguments...))
	cluster := &Cluster{Gateways: strings.Split(remote.readLine(), ","), remote: remote}
	t.Cleanup(func() {
		if t.Failed() {
			cluster.request("failed")
		}
	})
	return cluster
}

// Kill kills a node with SIGKILL, and waits until its process has ended.
func (c *Cluster) Kill(node int) {
	c.remote.t.Helper()
	c.request("kill", strconv.Itoa(node))
}

// Restart starts a killed node, and waits until all are ready.
func (c *Cluster) Restart(node int) {
	c.remote.t.Helper()
	c.request("restart", strconv.Itoa(node))
}

// Ask runs a command of `phalanx`, which must succeed. It returns one field of the command's JSON output,
// or all of the output if field is empty.
func (c *Cluster) Ask(field string, words ...string) string {
	c.remote.t.Helper()
	return c.request(append([]string{"ask", field}, words...)...)
}

// Leader returns the node that leads a queue.
func (c *Cluster) Leader(queue string) int {
	c.remote.t.Helper()
	return c.requestNode("ask", "leader_node", "queue", "info", queue)
}

// SecondAddress returns the address whose port {second_port} stands for in the gateway's keys.
func (c *Cluster) SecondAddress(node int) string {
	c.remote.t.Helper()
	return c.request("second", strconv.Itoa(node))
}

// StartBalancer returns the address of a new load balancer, which gives each connection to the first of
// these nodes that accepts it.
func (c *Cluster) StartBalancer(nodes ...int) string {
	c.remote.t.Helper()
	words := []string{"balance"}
	for _, node := range nodes {
		words = append(words, strconv.Itoa(node))
	}
	return c.request(words...)
}

// BalancedNode returns the node that has got the load balancer's latest connection.
func (c *Cluster) BalancedNode() int {
	c.remote.t.Helper()
	return c.requestNode("balanced")
}

func (c *Cluster) requestNode(words ...string) int {
	c.remote.t.Helper()
	node, err := strconv.Atoi(c.request(words...))
	if err != nil {
		c.remote.t.Fatalf("%q: %v", words, err)
	}
	return node
}

func (c *Cluster) request(words ...string) string {
	c.remote.t.Helper()
	if _, err := fmt.Fprintln(c.remote.input, strings.Join(words, "\t")); err != nil {
		c.remote.t.Fatalf("%q: %v", words, err)
	}
	status, result, _ := strings.Cut(c.remote.readLine(), "\t")
	if status != "ok" {
		c.remote.t.Fatalf("%q: %s", words, result)
	}
	return result
}
