package kafka_test

import (
	"testing"
	"time"

	"github.com/IBM/sarama"
	"phalanx.test/harness"
)

func TestSaramaProducesAndConsumesOldRecordFormats(t *testing.T) {
	forEachRelease(t, []string{"0.8.2.0", "0.9.0.0", "0.10.2.0"}, produceAndConsume)
}

func TestSaramaUsesTransactionsGroupsAndAdministration(t *testing.T) {
	releases := []string{"0.11.0.0", "1.0.0", "2.1.0", "2.4.0", "2.8.0", "3.6.0", "3.9.0"}
	forEachRelease(t, releases, useTopicFromCreationToDeletion)
}

// scenario is what a client does with a topic that does not exist yet.
type scenario func(t *testing.T, servers []string, topic string, config *sarama.Config)

// sarama takes the versions of its requests from the release of Kafka that it is configured for.
func forEachRelease(t *testing.T, releases []string, run scenario) {
	servers := startBrokers(t)
	for _, name := range releases {
		t.Run(name, func(t *testing.T) {
			release, err := sarama.ParseKafkaVersion(name)
			check(t, err)
			config := sarama.NewConfig()
			config.Version = release
			config.Producer.Return.Successes = true
			config.Producer.Compression = sarama.CompressionGZIP
			config.Consumer.Offsets.Initial = sarama.OffsetOldest
			config.Consumer.MaxWaitTime = 100 * time.Millisecond
			run(t, servers, "sarama-"+name, config)
		})
	}
}

func produceAndConsume(t *testing.T, servers []string, topic string, config *sarama.Config) {
	producer, err := sarama.NewSyncProducer(servers, config)
	check(t, err)
	defer producer.Close()
	check(t, producer.SendMessages(oneRecord(topic)))

	consumer, err := sarama.NewConsumer(servers, config)
	check(t, err)
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	check(t, err)
	defer partition.Close()
	select {
	case record := <-partition.Messages():
		expect(t, "the record", string(record.Value), topic)
	case <-time.After(harness.Timeout):
		t.Fatal("no record has come")
	}
}

func useTopicFromCreationToDeletion(t *testing.T, servers []string, topic string, config *sarama.Config) {
	config.Producer.Idempotent = true
	config.Producer.Transaction.ID = topic
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	admin, err := sarama.NewClusterAdmin(servers, config)
	check(t, err)
	defer admin.Close()
	createWithRetention(t, admin, topic)

	producer, err := sarama.NewSyncProducer(servers, config)
	check(t, err)
	defer producer.Close()
	check(t, producer.BeginTxn())
	check(t, producer.SendMessages(oneRecord(topic)))
	check(t, producer.CommitTxn())

	group, err := sarama.NewConsumerGroup(servers, topic, config)
	check(t, err)
	var reader oneRecordReader
	check(t, group.Consume(withTimeout(t), []string{topic}, &reader))
	check(t, group.Close())
	expect(t, "the record", reader.value, topic)
	expectEmptyGroupWithCommit(t, admin, topic)

	if config.Version.IsAtLeast(sarama.V1_0_0_0) {
		directories, err := admin.DescribeLogDirs([]int32{1})
		check(t, err)
		expect(t, "log directories of node 1", len(directories[1]), 1)
	}
	check(t, admin.DeleteTopic(topic))
}

func createWithRetention(t *testing.T, admin sarama.ClusterAdmin, topic string) {
	retention := "3600000"
	settings := map[string]*string{"retention.ms": &retention}
	detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 3, ConfigEntries: settings}
	check(t, admin.CreateTopic(topic, &detail, false))
	topics, err := admin.ListTopics()
	check(t, err)
	listed := topics[topic].ConfigEntries["retention.ms"]
	if listed == nil {
		t.Fatalf("retention.ms is not listed: %+v", topics[topic])
	}
	expect(t, "retention.ms", *listed, retention)
}

// The group has the name of its topic.
func expectEmptyGroupWithCommit(t *testing.T, admin sarama.ClusterAdmin, name string) {
	offsets, err := admin.ListConsumerGroupOffsets(name, map[string][]int32{name: {0}})
	check(t, err)
	expect(t, "the committed offset", offsets.GetBlock(name, 0).Offset, 1)
	protocols, err := admin.ListConsumerGroups()
	check(t, err)
	expect(t, "the protocol type", protocols[name], "consumer")
	groups, err := admin.DescribeConsumerGroups([]string{name})
	check(t, err)
	expect(t, "the group's state", groups[0].State, "Empty")
}

// The record's value is the name of its topic.
func oneRecord(topic string) []*sarama.ProducerMessage {
	return []*sarama.ProducerMessage{{Topic: topic, Value: sarama.StringEncoder(topic)}}
}

// oneRecordReader reads and commits one record, which ends the session.
type oneRecordReader struct{ value string }

func (*oneRecordReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*oneRecordReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *oneRecordReader) ConsumeClaim(
	session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim,
) error {
	if record, ok := <-claim.Messages(); ok {
		r.value = string(record.Value)
		session.MarkMessage(record, "")
	}
	return nil
}
