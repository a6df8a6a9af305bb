// A chat without a server: node chat.mjs NAME [ROOM]

import { createInterface } from "node:readline";

import { start } from "aspen-cluster";

const [name, room = "lobby"] = process.argv.slice(2);
if (name === undefined) {
  console.error("usage: node chat.mjs NAME [ROOM]");
  process.exit(1);
}

const node = await start();
const events = await node.subscribe(`chat/${room}`).started();
console.log(`${name} is in the room`);

async function listen() {
  for await (const event of events) {
    if (event.publisher !== node.identity) {
      const { from, text } = event.json();
      console.log(`${from}: ${text}`);
    }
  }
}

const listening = listen();
for await (const text of createInterface({ input: process.stdin })) {
  await node.publish(`chat/${room}`, { from: name, text });
}
await node.close();
await listening;
