package amqp10

import (
	"bytes"

	"github.com/Azure/go-amqp"
)

func keepsSections(c client) {
	sent := &amqp.Message{
		Annotations: amqp.Annotations{"x-opt-origin": "go"},
		Properties: &amqp.MessageProperties{
			MessageID:     amqp.UUID{1, 2, 3},
			CorrelationID: uint64(7),
			Subject:       new("anvils"),
			GroupID:       new("ann"),
		},
		ApplicationProperties: map[string]any{"count": int16(3), "price": 0.5, "seal": []byte{0, 255}},
		// The second section takes several frames.
		Data:   [][]byte{[]byte("first"), bytes.Repeat([]byte("x"), 200_000)},
		Footer: amqp.Annotations{"x-opt-sum": uint32(9)},
	}
	c.check(c.sender("orders.sections").Send(c.ctx, sent, nil))
	got := c.expect(c.receiver("orders.sections", nil), nil)
	c.equal(got.Annotations, sent.Annotations)
	c.equal(got.Properties, sent.Properties)
	c.equal(got.ApplicationProperties, sent.ApplicationProperties)
	c.equal(got.Data, sent.Data)
	c.equal(got.Footer, sent.Footer)
}

func appliesOutcomes(c client) {
	for _, mode := range []amqp.ReceiverSettleMode{amqp.ReceiverSettleModeFirst, amqp.ReceiverSettleModeSecond} {
		options := &amqp.ReceiverOptions{SettlementMode: &mode}
		c.send("orders.outcomes", "a")
		receiver := c.receiver("orders.outcomes", options)
		c.check(receiver.ReleaseMessage(c.ctx, c.expect(receiver, "a")))
		failure := &amqp.ModifyMessageOptions{
			DeliveryFailed: true,
			Annotations:    amqp.Annotations{"x-opt-why": "busy"},
		}
		c.check(receiver.ModifyMessage(c.ctx, c.expect(receiver, "a"), failure))
		failed := c.expect(receiver, "a")
		c.equal(failed.Header.DeliveryCount, uint32(1))
		c.equal(failed.Annotations["x-opt-why"], "busy")
		c.check(receiver.RejectMessage(c.ctx, failed, nil))
		c.check(receiver.Close(c.ctx))

		deadLetters := c.receiver("orders.dead", options)
		dead := c.expect(deadLetters, "a")
		c.equal(dead.Annotations["x-opt-dead-letter-reason"], "rejected")
		c.check(deadLetters.AcceptMessage(c.ctx, dead))
		c.check(deadLetters.Close(c.ctx))
	}
}

func selects(c client) {
	const selector = "body = 'b'"
	c.send("orders.selected", "a", "b")
	filters := []amqp.LinkFilter{amqp.NewSelectorFilter(selector)}
	selecting := c.receiver("orders.selected", &amqp.ReceiverOptions{Filters: filters})
	c.equal(selecting.LinkSourceFilterValue("apache.org:selector-filter:string"), selector)
	c.expect(selecting, "b")

	draining := c.receiver("orders.selected", &amqp.ReceiverOptions{Credit: -1})
	c.check(draining.IssueCredit(5))
	c.expect(draining, "a")
	c.check(draining.DrainCredit(c.ctx, nil))
	c.equal(draining.Prefetched(), (*amqp.Message)(nil))
}

func replies(c client) {
	requester := c.receiver("", &amqp.ReceiverOptions{DynamicAddress: true})
	reply := &amqp.Message{Value: "done", Properties: &amqp.MessageProperties{To: new(requester.Address())}}
	c.check(c.sender("").Send(c.ctx, reply, nil))
	c.expect(requester, "done")
}

func subscribes(c client) {
	subscriber := c.receiver("news/+/final", &amqp.ReceiverOptions{SourceCapabilities: []string{"topic"}})
	c.send("topic://news/tennis", "other")
	c.send("topic://news/tennis/final", "matching")
	c.expect(subscriber, "matching")
}

func refuses(c client) {
	_, err := c.session.NewSender(c.ctx, "payroll", nil)
	c.expectCondition(err, amqp.ErrCondUnauthorizedAccess)
	_, err = c.session.NewReceiver(c.ctx, "payroll", nil)
	c.expectCondition(err, amqp.ErrCondUnauthorizedAccess)
	filters := []amqp.LinkFilter{amqp.NewSelectorFilter("body =")}
	_, err = c.session.NewReceiver(c.ctx, "orders.short", &amqp.ReceiverOptions{Filters: filters})
	c.expectCondition(err, amqp.ErrCondInvalidField)

	c.send("orders.short", "a")
	err = c.sender("orders.short").Send(c.ctx, &amqp.Message{Value: "b"}, nil)
	c.expectCondition(err, amqp.ErrCondResourceLimitExceeded)
	c.expect(c.receiver("orders.short", nil), "a")
}
