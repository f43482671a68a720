// Publishes and receives with TLS and GOOGLE_APPLICATION_CREDENTIALS, for test_access.py.
const { PubSub } = require("@google-cloud/pubsub");

const endpoint = process.argv[2];
const pubsub = new PubSub({ apiEndpoint: endpoint, emulatorMode: false });
const subscription = pubsub.subscription("node");
subscription.on("message", (message) => {
  message.ack();
  console.log(`received ${message.data}`);
});
subscription.on("error", (error) => console.log(`failed ${error.code}`));
pubsub.topic("node").publishMessage({ data: Buffer.from("7") });
// The test ends this program.
setInterval(() => {}, 1000);
