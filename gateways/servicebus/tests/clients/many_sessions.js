// The program of test_many_sessions.py: many_sessions.js SESSIONS RECEIVERS CONNECTION_STRING...
// A receiver leaves a session half done, so each session changes hands with its order and its state.
const assert = require("node:assert/strict");
const { ServiceBusClient } = require("@azure/service-bus");

const [sessionCount, receiverCount] = process.argv.slice(2, 4).map(Number);
const texts = process.argv.slice(4);
const TURNS = 2;
const TURN_MESSAGES = 2;
const BATCH_MESSAGES = 500;

const held = new Set();
const completed = new Array(sessionCount).fill(0);
let turnsLeft = sessionCount * TURNS;

async function send(client) {
  const sender = client.createSender("sessions");
  for (let body = 1; body <= TURNS * TURN_MESSAGES; body++) {
    const messages = completed.map((_, session) => ({ body, sessionId: String(session) }));
    while (messages.length > 0) await sender.sendMessages(messages.splice(0, BATCH_MESSAGES));
  }
}

async function takeTurn(client) {
  const receiver = await client.acceptNextSession("sessions");
  const id = receiver.sessionId;
  assert(!held.has(id), `session ${id} has two holders`);
  held.add(id);
  assert.equal((await receiver.getSessionState()) ?? 0, completed[id], `the state of session ${id}`);
  const last = completed[id] + TURN_MESSAGES;
  while (completed[id] < last) {
    const messages = await receiver.receiveMessages(last - completed[id]);
    assert(messages.length > 0, `session ${id} lacks a message`);
    for (const message of messages) {
      assert.deepEqual([message.sessionId, message.body], [id, ++completed[id]]);
      await receiver.completeMessage(message);
    }
  }
  await receiver.setSessionState(last);
  held.delete(id);
  await receiver.close();
}

async function receive(client) {
  while (turnsLeft-- > 0) await takeTurn(client);
  await client.close();
}

async function main() {
  const connect = (_, number) => new ServiceBusClient(texts[number % texts.length]);
  const clients = Array.from({ length: receiverCount }, connect);
  await send(clients[0]);
  const start = performance.now();
  const usageBefore = process.cpuUsage();
  await Promise.all(clients.map(receive));
  const seconds = (performance.now() - start) / 1000;
  const { user, system } = process.cpuUsage(usageBefore);
  assert(completed.every((count) => count === TURNS * TURN_MESSAGES));
  console.log(
    `${sessionCount} sessions, ${receiverCount} receivers: ${sessionCount * TURNS} accepts and`,
    `${sessionCount * TURNS * TURN_MESSAGES} messages in ${seconds.toFixed(1)} s;`,
    `the client used ${((user + system) / 1e6).toFixed(1)} s of processor time`,
  );
}

main();
