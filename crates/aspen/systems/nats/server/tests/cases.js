// Runs the cases of node.js and browser.js, one after the other.
const WAIT_MS = Number(process.env.NATS_WAIT) * 1000;

/** Runs the cases whose names contain the program's first argument. Returns whether all have passed. */
async function runCases(cases, run) {
  const chosen = Object.entries(cases).filter(([name]) => name.includes(process.argv[2] ?? ""));
  if (chosen.length === 0) throw new Error(`no case has "${process.argv[2]}" in its name`);
  let failures = 0;
  for (const [title, body] of chosen) {
    let timer;
    const deadline = new Promise((_, reject) => {
      timer = setTimeout(() => reject(new Error("the case has not ended in time")), 2 * WAIT_MS);
    });
    try {
      await Promise.race([run(body, `j${Math.random().toString(36).slice(2, 10)}`), deadline]);
      console.log(`ok      ${title}`);
    } catch (error) {
      failures += 1;
      // `cargo xtask test` repeats lines of this form in its summary.
      console.log(`FAILED  ${title}, on ${process.env.NATS_SIDE}:`, error);
    }
    clearTimeout(timer);
  }
  return failures === 0;
}

module.exports = { WAIT_MS, runCases };
