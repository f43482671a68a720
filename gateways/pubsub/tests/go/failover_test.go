// Google's unmodified Pub/Sub client for Go uses three real nodes, which are killed under it.
package pubsub_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"phalanx.test/harness"
)

const (
	// Both applications share it, so that they have one leader.
	topic = "projects/default/topics/orders"
	// Each application publishes and acknowledges so many messages before and after each kill.
	stageMessages = 60
	// The messages of a lost response return after this time. With exactly-once, the default is a minute.
	ackDeadline = 10 * time.Second
)

func TestWhileTheLeaderAndThenTheGatewayAreKilled(t *testing.T) {
	cluster := harness.Start(t, "pubsub", "--tls")
	cluster.CreateUser("deploy", "manage", "*")
	cluster.CreateUser("shop", "send", "orders", "receive", "/ordered", "receive", "/once")
	admin := connectAs(t, cluster, "deploy", cluster.Gateways[0])
	_, err := admin.TopicAdminClient.CreateTopic(t.Context(), &pubsubpb.Topic{Name: topic})
	check(t, err)
	createSubscription(t, admin, "ordered", &pubsubpb.Subscription{EnableMessageOrdering: true})
	createSubscription(t, admin, "once", &pubsubpb.Subscription{EnableExactlyOnceDelivery: true})

	// The leader comes last, so that the first kill leaves the clients' connections open.
	leader := cluster.Leader("/ordered")
	balancer := cluster.StartBalancer(leader%3+1, (leader+1)%3+1, leader)
	client := connectAs(t, cluster, "shop", balancer)
	ordered := startApplication(t, client, "ordered")
	once := startApplication(t, client, "once")
	waitForProgress(t, ordered, once)

	leader = cluster.Leader("/ordered")
	cluster.Kill(leader)
	waitForProgress(t, ordered, once)
	cluster.Restart(leader)
	cluster.Kill(cluster.BalancedNode())
	waitForProgress(t, ordered, once)
	drain(t, cluster, ordered, once)

	t.Run("NothingConfirmedIsLost", func(t *testing.T) {
		expectNoLoss(t, ordered)
		expectNoLoss(t, once)
	})
	t.Run("KeysKeepTheirOrder", func(t *testing.T) { expectOrder(t, ordered) })
	t.Run("WithExactlyOnceNothingAcknowledgedReturns", func(t *testing.T) { expectFinalAcks(t, once) })
	t.Run("WhatNoRuleAllowsIsDenied", func(t *testing.T) {
		err := client.TopicAdminClient.DeleteTopic(t.Context(), &pubsubpb.DeleteTopicRequest{Topic: topic})
		expectDenied(t, err)
		expectDenied(t, client.Subscriber("foreign").Receive(t.Context(), nil))
	})
}

func expectDenied(t *testing.T, err error) {
	t.Helper()
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("not denied: %v", err)
	}
}

func expectNoLoss(t *testing.T, a *application) {
	deliveries := a.messages(t, received)
	for _, sent := range a.messages(t, published) {
		if !slices.Contains(deliveries, sent) {
			t.Errorf("%s lost %+v", a.name, sent)
		}
	}
}

func expectOrder(t *testing.T, a *application) {
	numbers := map[string][]int{}
	for _, delivery := range a.messages(t, received) {
		// A retried publish is another message with the same number, as in Pub/Sub.
		if !slices.Contains(numbers[delivery.key], delivery.number) {
			numbers[delivery.key] = append(numbers[delivery.key], delivery.number)
		}
	}
	for key, ofKey := range numbers {
		if !slices.IsSorted(ofKey) {
			t.Errorf("key %s: %v", key, ofKey)
		}
	}
}

func expectFinalAcks(t *testing.T, a *application) {
	isAcked := map[string]bool{}
	for _, event := range a.history(t) {
		if event.kind != published && isAcked[event.id] {
			t.Errorf("%s %s after its ack", event.kind, event.id)
		}
		if event.kind == acked {
			isAcked[event.id] = true
		}
	}
}

func waitForProgress(t *testing.T, applications ...*application) {
	t.Helper()
	type counter struct {
		application *application
		kind        eventKind
	}
	goals := map[counter]int{}
	for _, a := range applications {
		for _, kind := range []eventKind{published, acked} {
			goals[counter{a, kind}] = len(a.messages(t, kind)) + stageMessages
		}
	}
	for c, goal := range goals {
		what := fmt.Sprintf("%s has %s %d messages", c.application.name, c.kind, goal)
		harness.WaitUntil(t, what, func() bool { return len(c.application.messages(t, c.kind)) >= goal })
	}
}

// drain stops the publishers, and waits until the subscriptions are empty.
func drain(t *testing.T, cluster *harness.Cluster, applications ...*application) {
	for _, a := range applications {
		a.stopping.Store(true)
	}
	for _, a := range applications {
		harness.WaitUntil(t, a.name+" has stopped publishing", func() bool {
			a.checkRunning(t)
			return a.stopped.Load()
		})
		harness.WaitUntil(t, a.name+" has acknowledged everything", func() bool {
			// No count is negative, so a field that is missing cannot pass for zero.
			info := struct{ Ready, Leased int }{-1, -1}
			check(t, json.Unmarshal([]byte(cluster.Ask("", "queue", "info", "/"+a.name)), &info))
			return info.Ready == 0 && info.Leased == 0
		})
	}
}

// createSubscription makes one that gets only the messages of the application with this name.
func createSubscription(t *testing.T, client *pubsub.Client, name string, fields *pubsubpb.Subscription) {
	fields.Name = "projects/default/subscriptions/" + name
	fields.Topic = topic
	fields.AckDeadlineSeconds = int32(ackDeadline.Seconds())
	fields.Filter = fmt.Sprintf("attributes.program = %q", name)
	_, err := client.SubscriptionAdminClient.CreateSubscription(t.Context(), fields)
	check(t, err)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
