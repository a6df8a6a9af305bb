// One end of a measurement of unary calls: calls.mjs serve|call aspen|grpc. `call` reads how many calls run at once
// and for how many seconds, and answers with calls/s.

import { createInterface } from "node:readline";

const PLACE = "127.0.0.1:50962";
const [role, library] = process.argv.slice(2);

async function untilTold(call) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [together, seconds] = line.split(" ").map(Number);
    const end = performance.now() + 1000 * seconds;
    let count = 0;
    const work = async () => {
      while (performance.now() < end) {
        await call();
        count += 1;
      }
    };
    await Promise.all(Array.from({ length: together }, work));
    console.log(count / seconds);
  }
  process.exit();
}

async function aspen() {
  const { start } = await import("aspen-cluster");
  const node = await start();
  if (role === "serve") {
    node.serve("bench", { echo: (request) => request });
    console.log("ready");
  } else {
    const client = node.client("bench");
    await untilTold(() => client.call("echo", "x".repeat(30)));
  }
}

async function grpc() {
  const { default: grpc } = await import("@grpc/grpc-js");
  const same = (bytes) => bytes;
  const echo = {
    path: "/bench/echo", requestStream: false, responseStream: false, requestSerialize: same,
    requestDeserialize: same, responseSerialize: same, responseDeserialize: same,
  };
  if (role === "serve") {
    const server = new grpc.Server();
    server.addService({ echo }, { echo: (call, answer) => answer(null, call.request) });
    server.bindAsync(PLACE, grpc.ServerCredentials.createInsecure(), () => console.log("ready"));
  } else {
    const Client = grpc.makeGenericClientConstructor({ echo }, "bench");
    const client = new Client(PLACE, grpc.credentials.createInsecure());
    const request = Buffer.alloc(32, "x");
    const call = () => new Promise((done, fail) => {
      client.echo(request, (error, response) => (error ? fail(error) : done(response)));
    });
    await untilTold(call);
  }
}

await { aspen, grpc }[library]();
