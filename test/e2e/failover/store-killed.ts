/**
 * Kills store members of a real cluster with SIGKILL, and checks that no acknowledged write is lost and that writes
 * continue.
 */
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient, prefixRange } from '@flotilla/store-client';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { leadingStore } from '../../support/objects.ts';
import { startWriteStream } from '../../support/write-stream.ts';

async function missingKeys(client: EtcdClient, keys: readonly string[]): Promise<readonly string[]> {
  const { kvs } = await client.kv.range({ ...prefixRange('stream/'), keysOnly: true });
  const present = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
  return keys.filter((key) => !present.has(key));
}

export async function testStoreKilled(t: Test, cluster: Cluster): Promise<void> {
  const client = createEtcdClient(cluster.store);
  t.teardown(() => client.close());

  await t.test(
    "killing the store's leader during a stream of writes loses no acknowledged write, and writes continue",
    async (t) => {
      for (let round = 0; round < sized({ small: 1, full: 21 }); round++) {
        const leader = await leadingStore(cluster);
        const oldPid = cluster.pidOf(leader);
        // Use a new prefix in each round, because the keys of an earlier round would hide a lost write.
        const writer = startWriteStream(client, { prefix: `stream/${round}/` });
        await until('the stream flows', () => writer.acknowledged.length > 100);
        cluster.kill(leader);
        const atKill = writer.acknowledged.length;
        await until('writes go on', () => writer.acknowledged.length > atKill + 100);
        await writer.stop();
        reportMeasurement(t, 'gap in writes after the leader is killed', writer.longestGapMs());
        t.same(await missingKeys(client, writer.acknowledged), [], 'every acknowledged write is there');
        await cluster.untilBack(leader, oldPid);
      }
    },
  );

  await t.test(
    'killing all three store members at once loses no acknowledged write, and the API works again after their restart',
    async (t) => {
      const writer = startWriteStream(client, { prefix: 'stream/all/' });
      await until('the stream flows', () => writer.acknowledged.length > 200);
      const storeMembers = ['store-1', 'store-2', 'store-3'];
      const pids = storeMembers.map((name) => cluster.pidOf(name));
      for (const pid of pids) process.kill(pid, 'SIGKILL');
      const atKill = writer.acknowledged.length;
      await until('writes go on', () => writer.acknowledged.length > atKill + 100);
      await writer.stop();
      t.same(await missingKeys(client, writer.acknowledged), [], 'every acknowledged write is there');
      await until('the API answers again', async () => (await cluster.kubectl('get', 'nodes')).code, { equals: 0 });
    },
  );
}
