package pubsub_test

import (
	"io"
	"net"
	"sync/atomic"
	"testing"

	"phalanx.test/harness"
)

// balancer is a load balancer for TCP that gives each connection to the first node that accepts it.
type balancer struct {
	address string
	// The node that has got the latest connection.
	node atomic.Int32
}

func startBalancer(t *testing.T, cluster *harness.Cluster, byPreference []int) *balancer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	b := &balancer{address: listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go b.forward(client, cluster.Gateways, byPreference)
		}
	}()
	return b
}

func (b *balancer) forward(client net.Conn, gateways []string, byPreference []int) {
	defer client.Close()
	for _, node := range byPreference {
		gateway, err := net.Dial("tcp", gateways[node-1])
		if err != nil {
			continue
		}
		b.node.Store(int32(node))
		go func() {
			io.Copy(gateway, client)
			gateway.Close()
		}()
		io.Copy(client, gateway)
		return
	}
}
