// The package pg against the keys of test_clients.py.
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { Client } = require("pg");

(async () => {
  const client = new Client({ ssl: { ca: readFileSync(process.env.PGSSLROOTCERT), host: process.env.PGHOST } });
  await client.connect();
  await assert.rejects(client.query("DELETE FROM kv"), { code: "25006" });
  const { rows } = await client.query("SELECT key, now() AS at FROM kv WHERE (value->>'n')::int = $1", [7]);
  assert.deepEqual(rows.map((row) => [row.key, row.at instanceof Date]), [["app/07", true]]);
  await client.end();
})();
