package kafka_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
	"phalanx.test/harness"
)

const (
	// Records that must pass before a kill, and again after it.
	progress = 15
	// Pause between two sends, and after an error of a consumer.
	pause = 50 * time.Millisecond
)

// send writes one record, and returns when it is confirmed.
type send func(topic, value string) error

// Each client has a topic and a group of its name.
func TestClientsWithAccessRulesLoseNothingWhileLeaderAndCoordinatorAreKilled(t *testing.T) {
	cluster := harness.Start(t, "--secured", "--shards=1", "kafka", "initial_rebalance_delay_ms=0")
	user := cluster.CreateUser("shop", "send,browse,manage", "shop-*", "receive", "~kafka.group.shop-*")
	admin, err := sarama.NewClusterAdmin(cluster.Gateways, saramaLogin(user.KeyID, user.KeySecret))
	check(t, err)
	defer admin.Close()

	var ledgers []*harness.Ledger[string]
	var senders sync.WaitGroup
	var isStopping atomic.Bool
	stopSenders := func() {
		isStopping.Store(true)
		senders.Wait()
	}
	defer stopSenders()
	for _, client := range []struct {
		name   string
		start  func(*testing.T, []string, harness.User, string, *harness.Ledger[string]) send
		denial error
	}{
		{"shop-sarama", startSarama, sarama.ErrTopicAuthorizationFailed},
		{"shop-kafka-go", startKafkaGo, kafka.TopicAuthorizationFailed},
	} {
		detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 3}
		check(t, admin.CreateTopic(client.name, &detail, false))
		ledger := new(harness.Ledger[string])
		ledgers = append(ledgers, ledger)
		send := client.start(t, cluster.Gateways, user, client.name, ledger)
		if err := send("salaries", "more"); !errors.Is(err, client.denial) {
			t.Errorf("%s: got %v, want %v", client.name, err, client.denial)
		}
		senders.Go(func() {
			for number := 0; !isStopping.Load(); number++ {
				// With their default retries, both clients may give up during an election.
				if value := strconv.Itoa(number); send(client.name, value) == nil {
					ledger.Confirm(value)
				}
				time.Sleep(pause)
			}
		})
	}

	_, coordinator, err := admin.DescribeCluster()
	check(t, err)
	outlast(t, cluster, int(coordinator), ledgers)
	leader, err := strconv.Atoi(cluster.Ask("leader_node", "topic", "info", "shop-sarama~0"))
	check(t, err)
	outlast(t, cluster, leader, ledgers)
	stopSenders()
	for _, ledger := range ledgers {
		ledger.ExpectNothingLost(t)
	}
}

func outlast(t *testing.T, cluster *harness.Cluster, node int, ledgers []*harness.Ledger[string]) {
	for _, step := range []func(int){cluster.Kill, cluster.Restart} {
		for _, ledger := range ledgers {
			ledger.WaitForProgress(t, progress)
		}
		step(node)
	}
}

func saramaLogin(keyID, secret string) *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V3_9_0_0
	config.Net.SASL.Enable = true
	config.Net.SASL.User = keyID
	config.Net.SASL.Password = secret
	return config
}

func startSarama(
	t *testing.T, servers []string, user harness.User, name string, ledger *harness.Ledger[string],
) send {
	config := saramaLogin(user.KeyID, user.KeySecret)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(servers, config)
	check(t, err)
	t.Cleanup(func() { producer.Close() })
	group, err := sarama.NewConsumerGroup(servers, name, config)
	check(t, err)
	t.Cleanup(func() { group.Close() })
	go keepConsuming(t.Context(), func(ctx context.Context) error {
		return group.Consume(ctx, []string{name}, ledgerReader{ledger})
	})
	return func(topic, value string) error {
		record := sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)}
		_, _, err := producer.SendMessage(&record)
		return err
	}
}

func startKafkaGo(
	t *testing.T, servers []string, user harness.User, name string, ledger *harness.Ledger[string],
) send {
	keyID, secret := user.KeyID, user.KeySecret
	login := plain.Mechanism{Username: keyID, Password: secret}
	writer := kafka.Writer{
		Addr:         kafka.TCP(servers...),
		Transport:    &kafka.Transport{SASL: login},
		RequiredAcks: kafka.RequireAll, // by default, kafka-go waits for no confirmation
	}
	writer.BatchSize = 1
	// Otherwise it looks only in its list of all topics, which lacks those that are denied.
	writer.AllowAutoTopicCreation = true
	t.Cleanup(func() { writer.Close() })
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: servers,
		Dialer:  &kafka.Dialer{SASLMechanism: login},
		Topic:   name,
		GroupID: name,
		MaxWait: time.Second,
	})
	t.Cleanup(func() { reader.Close() })
	go keepConsuming(t.Context(), func(ctx context.Context) error {
		// ReadMessage would drop a record whose commit fails.
		record, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		ledger.Receive(string(record.Value))
		return reader.CommitMessages(ctx, record)
	})
	return func(topic, value string) error {
		return writer.WriteMessages(t.Context(), kafka.Message{Topic: topic, Value: []byte(value)})
	}
}

// Both clients report a killed coordinator as an error, and leave the retry to their program.
func keepConsuming(ctx context.Context, step func(context.Context) error) {
	for ctx.Err() == nil {
		if step(ctx) != nil {
			time.Sleep(pause)
		}
	}
}

// ledgerReader notes each record before it marks it for a commit.
type ledgerReader struct{ ledger *harness.Ledger[string] }

func (ledgerReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (ledgerReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r ledgerReader) ConsumeClaim(
	session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim,
) error {
	for record := range claim.Messages() {
		r.ledger.Receive(string(record.Value))
		session.MarkMessage(record, "")
	}
	return nil
}
