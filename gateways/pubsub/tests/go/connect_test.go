package pubsub_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cloud.google.com/go/pubsub/v2"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"phalanx.test/harness"
)

// TestMain keeps the client away from the developer's own account. Each client gets either the emulator's
// variable or a key file, so none looks for default credentials or a metadata server.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.Contains(name, "GOOGLE_") || strings.HasPrefix(name, "PUBSUB_") {
			os.Unsetenv(name)
		}
	}
	m.Run()
}

// connectAs logs in over TLS, with a new key file of the user.
func connectAs(t *testing.T, cluster *harness.Cluster, user, endpoint string) *pubsub.Client {
	keyFile := filepath.Join(t.TempDir(), "key.json")
	key := cluster.Ask("", "access", "key", "user:"+user, "--google", endpoint)
	check(t, os.WriteFile(keyFile, []byte(key), 0o600))
	client, err := newClient(t.Context(), "default", endpoint, keyFile, cluster.Authority())
	check(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// newClient is an example of the manual.
func newClient(ctx context.Context, project, endpoint, keyFile, caFile string) (*pubsub.Client, error) {
	tls, err := credentials.NewClientTLSFromFile(caFile, "")
	if err != nil {
		return nil, err
	}
	return pubsub.NewClient(ctx, project,
		option.WithEndpoint(endpoint),
		option.WithAuthCredentialsFile(option.ServiceAccount, keyFile),
		option.WithGRPCDialOption(grpc.WithTransportCredentials(tls)))
}
