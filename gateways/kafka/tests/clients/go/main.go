// sarama and kafka-go, for versions.py.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect[T comparable](actual, wanted T) {
	if actual != wanted {
		panic(fmt.Sprintf("got %v, wanted %v", actual, wanted))
	}
}

// Reads and commits one record, which ends the session.
type reader struct{}

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	record := <-claim.Messages()
	expect(string(record.Value), record.Topic)
	session.MarkMessage(record, "")
	return nil
}

// sarama takes the versions of its calls from the release that it is told.
func withSarama(servers []string, release sarama.KafkaVersion) {
	topic, config := "sarama-"+release.String(), sarama.NewConfig()
	config.Version = release
	config.Producer.Return.Successes = true
	config.Producer.Compression = sarama.CompressionGZIP
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	hasTransactions := release.IsAtLeast(sarama.V0_11_0_0)
	var admin sarama.ClusterAdmin
	if hasTransactions {
		config.Producer.Idempotent, config.Producer.Transaction.ID = true, topic
		config.Producer.RequiredAcks, config.Net.MaxOpenRequests = sarama.WaitForAll, 1
		admin = must(sarama.NewClusterAdmin(servers, config))
		defer admin.Close()
		retention := "3600000"
		settings := map[string]*string{"retention.ms": &retention}
		detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 3, ConfigEntries: settings}
		check(admin.CreateTopic(topic, &detail, false))
		expect(*must(admin.ListTopics())[topic].ConfigEntries["retention.ms"], retention)
	}
	producer := must(sarama.NewSyncProducer(servers, config))
	defer producer.Close()
	records := []*sarama.ProducerMessage{{Topic: topic, Value: sarama.StringEncoder(topic)}}
	if !hasTransactions {
		check(producer.SendMessages(records))
		consumer := must(sarama.NewConsumer(servers, config))
		defer consumer.Close()
		partition := must(consumer.ConsumePartition(topic, 0, sarama.OffsetOldest))
		defer partition.Close()
		expect(string((<-partition.Messages()).Value), topic)
		return
	}
	check(producer.BeginTxn())
	check(producer.SendMessages(records))
	check(producer.CommitTxn())
	group := must(sarama.NewConsumerGroup(servers, topic, config))
	check(group.Consume(context.Background(), []string{topic}, reader{}))
	check(group.Close())
	offsets := must(admin.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}}))
	expect(offsets.GetBlock(topic, 0).Offset, 1)
	expect(must(admin.ListConsumerGroups())[topic], "consumer")
	expect(must(admin.DescribeConsumerGroups([]string{topic}))[0].State, "Empty")
	if release.IsAtLeast(sarama.V1_0_0_0) {
		expect(len(must(admin.DescribeLogDirs([]int32{1}))[1]), 1)
	}
	check(admin.DeleteTopic(topic))
}

func withKafkaGo(servers []string) {
	topic, background := "kafka-go", context.Background()
	connection := must(kafka.Dial("tcp", servers[0]))
	check(connection.CreateTopics(kafka.TopicConfig{Topic: topic, NumPartitions: 1, ReplicationFactor: 3}))
	writer := kafka.Writer{Addr: kafka.TCP(servers...), Topic: topic, BatchSize: 1, RequiredAcks: kafka.RequireAll}
	// The second reader goes on at the commit of the first.
	for _, value := range []string{"first", "second"} {
		check(writer.WriteMessages(background, kafka.Message{Value: []byte(value)}))
		config := kafka.ReaderConfig{Brokers: servers, Topic: topic, GroupID: topic, MaxWait: time.Second}
		reader := kafka.NewReader(config)
		expect(string(must(reader.ReadMessage(background)).Value), value)
		check(reader.Close())
	}
	check(connection.DeleteTopics(topic))
}

func main() {
	servers := strings.Split(os.Args[1], ",")
	for _, name := range os.Args[2:] {
		withSarama(servers, must(sarama.ParseKafkaVersion(name)))
		fmt.Println("ok: sarama for Kafka", name)
	}
	withKafkaGo(servers)
	fmt.Println("ok: kafka-go")
}
