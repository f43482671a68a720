// Sends orders to a queue and processes them, with the AWS SDK and sqs-consumer: node orders.mjs QUEUE COUNT

import { randomUUID } from "node:crypto";
import { SQS } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

const [name, count] = [process.argv[2], Number(process.argv[3])];
const isFifo = name.endsWith(".fifo");
// The SDK reads the variable by itself. Requiring it keeps this example away from a real AWS account.
const endpoint = process.env.AWS_ENDPOINT_URL;
if (!endpoint) throw new Error("set AWS_ENDPOINT_URL");
const sqs = new SQS({ endpoint });
const { QueueUrl } = await sqs.createQueue({ QueueName: name, Attributes: isFifo ? { FifoQueue: "true" } : {} });

const consumer = Consumer.create({
  sqs,
  queueUrl: QueueUrl,
  batchSize: 10,
  suppressFifoWarning: true, // the handler keeps the order of a batch
  handleMessageBatch: async (messages) => {
    for (const message of messages) console.log("processed", message.Body);
    return messages;
  },
});
let processed = 0;
consumer.on("message_processed", () => {
  if (++processed === count) consumer.stop();
});
consumer.start();

for (let number = 0; number < count; number++) {
  const customer = `customer-${number % 3}`;
  const fifo = isFifo ? { MessageGroupId: customer, MessageDeduplicationId: randomUUID() } : {};
  await sqs.sendMessage({ QueueUrl, MessageBody: `${customer} ${number}`, ...fifo });
}
