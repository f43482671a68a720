module phalanx.test/servicebus

go 1.27.0

require (
	github.com/Azure/azure-sdk-for-go/sdk/azcore v1.25.0
	github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus v1.11.0
	phalanx.test/harness v0.0.0
)

require (
	github.com/Azure/azure-sdk-for-go/sdk/internal v1.14.0 // indirect
	github.com/Azure/go-amqp v1.7.0 // indirect
)

replace phalanx.test/harness => ../../../../testing/harness/go
