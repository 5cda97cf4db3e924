import { connect } from 'flotilla/store';

// The endpoints and the certificate come from the variables in app.yaml.
const client = await connect();

const run = await client.withLock('app/locks/runs', (lock) => lock.json('app/').update('runs', (runs = 0) => runs + 1));
console.log(`run ${run}`);

const orders = client.queue('app/orders');
await orders.add({ id: run });
const stop = new AbortController();
await orders.work(
  async (job) => {
    await job.complete((tx) => tx.in(client).put(`app/shipped/${job.value.id}`, 'yes'));
    stop.abort();
  },
  { signal: stop.signal },
);
console.log(`shipped ${await client.text('app/shipped/').count()}`);

await client.put('other/key', 'value').catch((error) => console.log(`other/key: ${error.code}`));
await client.close();
