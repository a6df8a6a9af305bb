// Uses the etcd API as JavaScript programs with etcd3 do: session.js PORT.

const assert = require('node:assert');
const { once } = require('node:events');
const { Etcd3 } = require('etcd3');

async function main() {
  const client = new Etcd3({ hosts: `127.0.0.1:${process.argv[2]}` });
  const js = client.namespace('js/');

  await js.put('a').value('1');
  assert.equal(await js.get('a').string(), '1');
  assert.equal(await js.get('missing').string(), null);
  await js.put('b').value('2');
  assert.deepEqual(await js.getAll().strings(), { a: '1', b: '2' });
  assert.deepEqual(await js.getAll().sort('Key', 'Descend').limit(1).keys(), ['b']);

  const swapped = await js.if('a', 'Value', '==', '1').then(js.put('a').value('3')).commit();
  assert.ok(swapped.succeeded);
  const read = await js.stm().transact(async (tx) => {
    await tx.put('b').value(`${await tx.get('a').string()}!`);
  });
  assert.equal(read, undefined);
  assert.equal(await js.get('b').string(), '3!');

  const watcher = await js.watch().prefix('watched/').create();
  const put = once(watcher, 'put');
  await js.put('watched/x').value('1');
  assert.equal((await put)[0].value.toString(), '1');
  const deleted = once(watcher, 'delete');
  await js.delete().key('watched/x');
  await deleted;
  await watcher.cancel();

  const lease = js.lease(30);
  await lease.put('leased').value('1');
  assert.ok(await lease.keepaliveOnce());
  await lease.revoke();
  assert.equal(await js.get('leased').string(), null);

  await js.lock('lock').do(async () => assert.ok(await js.get('a').string()));

  const election = js.election('boss');
  const campaign = election.campaign('me');
  await campaign.wait();
  assert.equal(await election.leader(), 'me');
  await campaign.resign();

  await js.delete().all();
  client.close();
  console.log('etcd3: passed');
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
