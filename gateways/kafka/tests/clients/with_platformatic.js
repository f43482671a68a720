// @platformatic/kafka, for test_features.py. It has only new versions of calls, and knows topics by id.
const assert = require("assert");

async function main(servers) {
  const { Admin, Consumer, Producer } = await import(require.resolve("@platformatic/kafka"));
  const options = { clientId: "test", bootstrapBrokers: servers.split(",") };
  const topics = ["left", "right"];
  const [admin, producer] = [new Admin(options), new Producer({ ...options, idempotent: true })];
  await admin.createTopics({ topics, partitions: 1, replicas: 3 });
  await producer.send({ messages: topics.map((topic) => ({ topic, value: Buffer.from(topic) })) });
  for (const groupProtocol of ["classic", "consumer"]) {
    const consumer = new Consumer({ ...options, groupId: `platformatic-${groupProtocol}`, groupProtocol });
    const stream = await consumer.consume({ topics, mode: "earliest", autocommit: false, maxWaitTime: 100 });
    const received = [];
    for await (const record of stream) {
      await record.commit();
      if (received.push(`${record.topic} ${record.value}`) === topics.length) break;
    }
    assert.deepStrictEqual(received.sort(), ["left left", "right right"]);
    await consumer.close(true);
  }
  await admin.deleteTopics({ topics });
  await Promise.all([admin.close(), producer.close()]);
}

main(process.argv[2]).catch((error) => {
  console.dir(error, { depth: 6 });
  process.exit(1);
});
