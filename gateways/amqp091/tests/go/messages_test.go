package amqp091

import (
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"phalanx.test/harness"
)

func (s suite) deadLetter(t *testing.T) {
	channel := s.channel(t, s.app)
	toDead := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	must(channel.QueueDeclare("work", true, false, false, false, toDead))
	must(channel.QueueDeclare("dead", true, false, false, false, nil))
	typed := []any{
		nil, true, int8(-1), uint8(200), int16(-2), int32(3), int64(4), float32(0.5), 0.25, "text",
		[]byte{0, 255}, amqp.Decimal{Scale: 2, Value: 314}, time.Unix(7, 0), amqp.Table{"a": "b"},
	}
	equal(t, publish(channel, "work", amqp.Publishing{Headers: amqp.Table{"typed": typed}}), true)
	check(t, next(t, must(channel.Consume("work", "", false, false, false, false, nil))).Reject(false))

	headers := next(t, must(channel.Consume("dead", "", true, false, false, false, nil))).Headers
	equal[any](t, headers["typed"], typed)
	// Programs assert these types.
	death := headers["x-death"].([]any)[0].(amqp.Table)
	equal[any](t, death["count"], int64(1))
	equal[any](t, death["reason"], "rejected")
	equal[any](t, death["routing-keys"], []any{"work"})
	equal(t, death["time"].(time.Time).IsZero(), false)
}

func (s suite) refusals(t *testing.T) {
	channel := s.channel(t, s.app)
	returns := channel.NotifyReturn(make(chan amqp.Return, 1))
	equal(t, publish(channel, "nowhere", amqp.Publishing{}), true)
	equal(t, next(t, returns).ReplyCode, amqp.NoRoute)

	limit := amqp.Table{amqp.QueueMaxLenArg: 1, amqp.QueueOverflowArg: amqp.QueueOverflowRejectPublish}
	must(channel.QueueDeclare("short", true, false, false, false, limit))
	equal(t, publish(channel, "short", amqp.Publishing{}), true)
	equal(t, publish(channel, "short", amqp.Publishing{}), false)
	equal(t, channel.IsClosed(), false)
}

func (s suite) access(t *testing.T) {
	_, err := amqp.Dial(urlOf(harness.User{Name: s.app.Name, Password: "wrong"}, s.cluster.Gateways[0]))
	var refusal *amqp.Error
	equal(t, errors.As(err, &refusal), true)
	equal(t, refusal.Code, amqp.AccessRefused)

	must(s.channel(t, s.app).QueueDeclare("guarded", true, false, false, false, nil))
	channel := s.channel(t, s.reader)
	closed := channel.NotifyClose(make(chan *amqp.Error, 1))
	equal(t, publish(channel, "guarded", amqp.Publishing{}), false)
	equal(t, next(t, closed).Code, amqp.AccessRefused)
}
