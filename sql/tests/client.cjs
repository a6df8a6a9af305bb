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
  const infinite = await client.query("SELECT 1::float / 0 AS a, '-Infinity'::real AS b, ARRAY[ln(0), 1e20::float, NULL] AS c");
  assert.deepEqual(infinite.rows, [{ a: Infinity, b: -Infinity, c: [-Infinity, 1e20, null] }]);
  await client.end();
})();
