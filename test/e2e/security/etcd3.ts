/**
 * Tests that other applications can use a cluster's store. The npm package `etcd3` connects with the client credential
 * that `flotilla up` writes.
 */
import { until } from '@flotilla/base/test/support/until';
import { Etcd3 } from 'etcd3';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';

export async function testEtcd3(t: Test, cluster: Cluster): Promise<void> {
  const { endpoints, tls } = cluster.store;
  const client = new Etcd3({
    hosts: [...endpoints],
    credentials: { rootCertificate: tls.ca, certChain: tls.cert, privateKey: tls.key },
  });
  t.teardown(() => client.close());
  const watcher = await client.watch().prefix('jobs/').create();
  const seen: string[] = [];
  watcher.on('put', ({ key, value }) => void seen.push(`${key.toString()}=${value.toString()}`));
  await client.put('jobs/1').value('queued');
  t.equal(await client.get('jobs/1').string(), 'queued');
  const swapped = await client
    .if('jobs/1', 'Value', '==', 'queued')
    .then(client.put('jobs/1').value('running'))
    .else(client.put('jobs/1').value('lost'))
    .commit();
  t.equal(swapped.succeeded, true);
  const lease = client.lease(10);
  await lease.put('jobs/worker').value('me');
  await until('the watcher has seen the three puts', () => seen.length, { equals: 3 });
  t.same(seen, ['jobs/1=queued', 'jobs/1=running', 'jobs/worker=me']);
  await lease.revoke();
  t.equal(await client.get('jobs/worker').string(), null, 'the key went with its lease');
  const held = await client.lock('jobs/lock').do(() => client.getAll().prefix('jobs/lock').keys());
  t.equal(held.length, 1);
  await watcher.cancel();
}
