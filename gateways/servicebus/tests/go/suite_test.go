// Package servicebus tests the gateway with Microsoft's SDK for Go, on three nodes with access rules.
package servicebus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"runtime/debug"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"
	"phalanx.test/harness"
)

const everyAction = "send,receive,browse,manage"

// namespace has what the scenarios share. Each has entities of its own.
type namespace struct {
	address string
	client  *azservicebus.Client
	admin   *admin.Client
	// These two may only send, to the queues `inbox*`.
	senderClient *azservicebus.Client
	senderAdmin  *admin.Client
	wrongKey     *azservicebus.Client
}

// scenario is one subtest.
type scenario struct {
	*namespace
	t   *testing.T
	ctx context.Context
}

func TestWithTLS(t *testing.T) {
	cluster := harness.Start(t, "servicebus", "--tls", "--shards=1")
	shared := &namespace{address: cluster.Gateways[0]}
	root := cluster.CreateUser("root", everyAction, "*")
	shared.client, shared.admin = connect(t, cluster, root)
	shared.senderClient, shared.senderAdmin = connect(t, cluster, cluster.CreateUser("ann", "send", "inbox*"))
	shared.wrongKey, _ = connect(t, cluster, harness.User{KeyID: root.KeyID, KeySecret: "wrong"})

	run := func(name string, body func(scenario)) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
			defer cancel()
			defer reportFailure(t)
			body(scenario{namespace: shared, t: t, ctx: ctx})
		})
	}
	run("a message returns with all its fields", fields)
	run("each settlement has its effect", settlements)
	run("a deferred message stays deferred while it is locked", deferral)
	run("a scheduled message counts in its topic until it is cancelled", scheduling)
	run("a session has one holder and keeps its state", sessionState)
	run("a session receiver peeks and fetches within its session", sessionRequests)
	run("an entity reads back as it was set", entities)
	run("a rule chooses and changes messages", rules)
	run("a missing entity has CodeNotFound", missingEntities)
	run("a key does only what its rules allow", access)
}

func connectionString(address string, user harness.User) string {
	const format = "Endpoint=sb://%s;SharedAccessKeyName=%s;SharedAccessKey=%s"
	return fmt.Sprintf(format, address, user.KeyID, user.KeySecret)
}

func connect(t *testing.T, cluster *harness.Cluster, who harness.User) (*azservicebus.Client, *admin.Client) {
	text := connectionString(cluster.Gateways[0], who)
	config := cluster.TLSConfig()
	// The SDK would take the port for a part of this name.
	config.ServerName = "localhost"
	withTLS := &azservicebus.ClientOptions{TLSConfig: config}
	client := must(azservicebus.NewClientFromConnectionString(text, withTLS))
	t.Cleanup(func() { client.Close(context.Background()) })
	var options admin.ClientOptions
	options.Transport = &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	return client, must(admin.NewClientFromConnectionString(text, &options))
}

func (s scenario) createQueue(name string, properties admin.QueueProperties) {
	must(s.admin.CreateQueue(s.ctx, name, &admin.CreateQueueOptions{Properties: &properties}))
}

func (s scenario) createTopic(name, subscription string) {
	must(s.admin.CreateTopic(s.ctx, name, nil))
	must(s.admin.CreateSubscription(s.ctx, name, subscription, nil))
}

// send stores the messages as one batch.
func (s scenario) send(target string, messages ...*azservicebus.Message) {
	sender := must(s.client.NewSender(target, nil))
	batch := must(sender.NewMessageBatch(s.ctx, nil))
	for _, message := range messages {
		check(batch.AddMessage(message, nil))
	}
	check(sender.SendMessageBatch(s.ctx, batch, nil))
}

func (s scenario) expect(got, want any) {
	s.t.Helper()
	if !reflect.DeepEqual(got, want) {
		s.t.Fatalf("got %+v, want %+v", got, want)
	}
}

func (s scenario) expectCode(err error, want azservicebus.Code) {
	s.t.Helper()
	if known, ok := errors.AsType[*azservicebus.Error](err); !ok || known.Code != want {
		s.t.Fatalf("got %v, want the code %s", err, want)
	}
}

func message(body string) *azservicebus.Message {
	return &azservicebus.Message{Body: []byte(body)}
}

func inSession(id, body string) *azservicebus.Message {
	return &azservicebus.Message{SessionID: &id, Body: []byte(body)}
}

// must panics at an error, because a call with two results cannot also take the test as an argument.
func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// reportFailure is deferred, so that a panic fails only its own test.
func reportFailure(t *testing.T) {
	if failure := recover(); failure != nil {
		t.Errorf("%v\n%s", failure, debug.Stack())
	}
}
