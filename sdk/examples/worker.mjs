// A worker. Start it with `node worker.mjs`, and give it a job:
//
//   aspen job submit resize --data '{"width": 200}' --wait

import { DoNotRetry, Worker } from "aspen-cluster";

const worker = new Worker({ slots: 4 });

worker.job("resize", { retries: 3, timeoutMs: 60_000 }, async ({ width }, job) => {
  if (width <= 0) {
    throw new DoNotRetry("the width must be positive");
  }
  job.log("resizing to", width);
  job.progress(50, "scaling");
  return { width, height: Math.floor((width * 3) / 4) };
});

await worker.run();
