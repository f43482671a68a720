module phalanx.test/amqp091

go 1.27.0

require (
	github.com/Azure/go-amqp v1.7.0
	github.com/michaelklishin/rabbit-hole/v3 v3.6.0
	github.com/rabbitmq/amqp091-go v1.17.0
	phalanx.test/harness v0.0.0
)

replace phalanx.test/harness => ../../../../testing/harness/go
