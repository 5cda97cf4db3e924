/** Tests that the Raft log is compacted by size as well as by entry count. */
import fs from 'node:fs/promises';
import path from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { connect, planCluster, startAll } from '../support/cluster.ts';

const mebibyte = 1024 ** 2;

t.test('a member compacts a Raft log of few but large entries based on its size', async (t) => {
  const plan = await planCluster(1);
  const servers = await startAll(plan, { segmentBytes: 8 * mebibyte });
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(async () => {
    client.close();
    await Promise.all(servers.map((store) => store.close()));
    await plan.clean();
  });
  const directory = path.join(plan.members[0]?.options['data-dir'] ?? '', 'log');
  const segments = async (): Promise<readonly string[]> => (await fs.readdir(directory)).sort();
  const put = () => client.kv.Put({ key: Buffer.from('large'), value: Buffer.alloc(mebibyte) });

  const [first] = await segments();
  for (let i = 0; i < 120; i++) await put();
  t.equal((await segments())[0], first, 'members that lag are still served from the log');
  for (let i = 0; i < 20; i++) await put();
  await until(async () => {
    await client.kv.Put({ key: Buffer.from('small') });
    return (await segments())[0] !== first;
  });
  t.ok((await segments()).length >= 7, 'the newest entries are kept');
});
