// amqplib with many confirms in flight: `STOP CONSUMER_URL PUBLISHER_URL`. Each message is rejected once, and is
// received as a dead letter.
const assert = require("node:assert");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const amqp = require("amqplib");

const IN_FLIGHT = 20;

async function publish(url, stop) {
  const connection = await amqp.connect(url);
  const channel = await connection.createConfirmChannel();
  for (let first = 0; !fs.existsSync(stop); first += IN_FLIGHT) {
    for (let number = first; number < first + IN_FLIGHT; number++) {
      channel.sendToQueue("amqplib-work", Buffer.from(`${number}`), { persistent: true }, (error) => {
        assert.ifError(error);
        console.log(`confirmed ${number}`);
      });
    }
    await channel.waitForConfirms();
    await sleep(50);
  }
  channel.sendToQueue("amqplib-work", Buffer.from("end"));
  await channel.waitForConfirms();
  await connection.close();
}

async function main(stop, consumerUrl, publisherUrl) {
  const connection = await amqp.connect(consumerUrl);
  const channel = await connection.createChannel();
  await channel.assertExchange("failed", "fanout");
  await channel.assertQueue("amqplib-work", { deadLetterExchange: "failed" });
  await channel.assertQueue("amqplib");
  await channel.bindQueue("amqplib", "failed", "");
  await channel.prefetch(50);
  await channel.consume("amqplib-work", (message) => channel.reject(message, false));
  const consumed = new Promise((resolve) => {
    channel.consume("amqplib", (message) => {
      const [{ count, reason, queue }] = message.properties.headers["x-death"];
      assert.deepStrictEqual([count, reason, queue], [1, "rejected", "amqplib-work"]);
      channel.ack(message);
      if (`${message.content}` === "end") resolve();
      else console.log(`received ${message.content}`);
    });
  });
  await Promise.all([consumed, publish(publisherUrl, stop)]);
  await channel.close();
  await connection.close();
}

main(...process.argv.slice(2));
