// The example of the manual: example.js CONNECTION_STRING
const { ServiceBusClient } = require("@azure/service-bus");

// After a failure, the client asks a name server whether the network is up. The test stays on loopback.
require("node:dns").resolve = (host, done) => done(null, [host]);

async function main(text) {
  const client = new ServiceBusClient(text);
  await client.createSender("orders").sendMessages({ body: "three anvils" });
  const receiver = client.createReceiver("orders");
  const [message] = await receiver.receiveMessages(1);
  await receiver.completeMessage(message);
  await client.close();
  console.log(message.body);
}

main(process.argv[2]);
