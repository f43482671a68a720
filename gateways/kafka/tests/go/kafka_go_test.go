package kafka_test

import (
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

func TestKafkaGoResumesAtTheCommitOfTheLastReader(t *testing.T) {
	const topic = "kafka-go"
	servers := startBrokers(t)
	ctx := withTimeout(t)
	connection, err := kafka.DialContext(ctx, "tcp", servers[0])
	check(t, err)
	defer connection.Close()
	check(t, connection.CreateTopics(kafka.TopicConfig{Topic: topic, NumPartitions: 1, ReplicationFactor: 3}))

	writer := kafka.Writer{
		Addr:         kafka.TCP(servers...),
		Topic:        topic,
		BatchSize:    1,
		RequiredAcks: kafka.RequireAll,
	}
	defer writer.Close()
	config := kafka.ReaderConfig{Brokers: servers, Topic: topic, GroupID: topic, MaxWait: time.Second}
	for _, value := range []string{"first", "second"} {
		check(t, writer.WriteMessages(ctx, kafka.Message{Value: []byte(value)}))
		reader := kafka.NewReader(config)
		record, err := reader.ReadMessage(ctx)
		check(t, reader.Close())
		check(t, err)
		expect(t, "the record", string(record.Value), value)
	}
	check(t, connection.DeleteTopics(topic))
}
