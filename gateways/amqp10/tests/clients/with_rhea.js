// The program of test_failover.py for rhea, which has no transactions: with_rhea.js HOST:PORT NAME
const { on, once } = require("node:events");
const { existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const rhea = require("rhea");

const RECONNECT_DELAY_MS = 250;
const FAILURES = [
  "disconnected", "connection_error", "sender_error", "receiver_error", "rejected", "released",
];
const [address, name] = process.argv.slice(2);
let round = 0;

async function work(connection, signal) {
  const source = { address: `${name}/#`, capabilities: ["topic"], durable: 2, expiry_policy: "never" };
  const subscriber = connection.open_receiver({ name: "numbers", source, autoaccept: false });
  const deliveries = on(subscriber, "message", { signal });
  await once(subscriber, "receiver_open", { signal });
  const publisher = connection.open_sender({ target: { address: `${name}/own`, capabilities: ["topic"] } });
  const queues = [connection.open_sender(`${name}-left`), connection.open_sender(`${name}-right`)];
  const send = async (sender, body) => {
    if (!sender.sendable()) await once(sender, "sendable", { signal });
    sender.send({ body });
    await once(sender, "accepted", { signal });
  };
  while (!existsSync("stop")) {
    round += 1;
    await send(publisher, `${round}`);
    console.log(`published ${round}`);
    const [{ message, delivery }] = (await deliveries.next()).value;
    const body = `${round} ${message.body}`;
    await Promise.all(queues.map((queue) => send(queue, body)));
    delivery.accept();
    console.log(`forwarded ${body}`);
  }
}

async function main() {
  const [host, port] = address.split(":");
  while (!existsSync("stop")) {
    const connection = rhea.connect({ host, port, container_id: name, reconnect: false, tcp_no_delay: true });
    const failure = new AbortController();
    for (const event of FAILURES) connection.on(event, () => failure.abort(event));
    try {
      await work(connection, failure.signal);
    } catch (error) {
      if (!failure.signal.aborted) throw error;
      console.log(`failed ${failure.signal.reason}`);
      await sleep(RECONNECT_DELAY_MS);
    }
    connection.close();
  }
}

main();
