// kafkajs, for test_failover.py.
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

async function main(servers, topic, stop) {
  const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.NOTHING, retry: { retries: 10 } });
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 500 });
  const received = new Set();
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      received.add(`${message.value}`);
      console.log(`received ${message.value} ${partition} ${message.offset}`);
    },
  });
  let count = 0;
  while (!fs.existsSync(stop)) {
    // One partition for each send: after an error kafkajs would send the others again under new sequences.
    const numbers = [0, 1, 2, 3, 4].map((n) => count + n);
    await producer.send({ topic, messages: numbers.map((n) => ({ key: `${count}`, value: `${n}` })) });
    numbers.forEach((n) => console.log(`confirmed ${n}`));
    count += numbers.length;
    await sleep(50);
  }
  while (received.size < count) await sleep(50);
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});
