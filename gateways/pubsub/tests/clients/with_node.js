// The batching publisher and the streaming subscriber of @google-cloud/pubsub, for test_failover.py.
const { existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Duration, PubSub } = require("@google-cloud/pubsub");

const KEYS = 4;
const ROUND_MESSAGES = 8;
const PAUSE_MS = 100;
// What a killed node has not handed over returns after this time. The default is a minute.
const DEADLINE = Duration.from({ seconds: 10 });

const program = process.argv[2];
const pubsub = new PubSub({ projectId: "default" });
const topic = pubsub.topic("orders", { messageOrdering: true });
const subscription = pubsub.subscription(program, { minAckDeadline: DEADLINE, maxAckDeadline: DEADLINE });

// Without a listener for errors, one of the subscription ends the program.
subscription.on("message", (message) => {
  console.log(`received ${message.id} ${message.orderingKey} ${message.data}`);
  message.ackWithResponse().then(
    () => console.log(`acked ${message.id}`),
    () => console.log(`refused ${message.id}`),
  );
});

async function publish(number) {
  const orderingKey = String(number % KEYS);
  const data = Buffer.from(String(number));
  const id = await topic.publishMessage({ data, orderingKey, attributes: { program } });
  console.log(`published ${id} ${orderingKey} ${number}`);
}

async function main() {
  for (let first = 0; !existsSync("stop"); first += ROUND_MESSAGES) {
    await Promise.all(Array.from({ length: ROUND_MESSAGES }, (_, index) => publish(first + index)));
    await sleep(PAUSE_MS);
  }
  console.log("stopped");
}

main();
