module phalanx.test/amqp10

go 1.27.0

require (
	github.com/Azure/go-amqp v1.7.0
	phalanx.test/harness v0.0.0
)

replace phalanx.test/harness => ../../../../testing/harness/go
