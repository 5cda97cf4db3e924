/**
 * Tests a store member's reserved disk space. The member runs on a small disk, next to a program that fills every block
 * as soon as it is freed.
 */
import { until } from '@flotilla/base/test/support/until';
import { onOwnMachine, sh, standIn } from '@flotilla/linux/test/support/own-machine';
import { existsSync, readdirSync, statSync, statfsSync } from 'node:fs';
import { parseOptions, systemClock } from '@flotilla/base';
import { storeOptionTable, storeSettings, startStore } from '@flotilla/store-server';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import { createRecordingLogger, override, startScript } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';

const disk = '/run/disk';
const segmentBytes = 1024 * 1024;
const value = Buffer.alloc(100_000, 'x');

async function startMember(t: Test) {
  const argv = [`--data-dir=${disk}/data`, '--spare-log-segments=3'];
  const settings = storeSettings(parseOptions(storeOptionTable, { argv, env: {} }));
  const after: typeof systemClock.after = (delayMs, ...rest) =>
    systemClock.after(delayMs === 10_000 ? 20 : delayMs, ...rest);
  const logger = createRecordingLogger();
  const store = await startStore({ settings, segmentBytes, logger, clock: { ...systemClock, after } });
  const { kv, close } = createEtcdClient({ endpoints: store.clientUrls });
  const stop = (): Promise<void> => store.close().finally(close);
  t.teardown(stop);
  await store.ready;
  return { kv, stop, logger };
}

function countSpares(): number {
  const directory = `${disk}/data/reserve`;
  const names = existsSync(directory) ? readdirSync(directory) : [];
  return names.filter((name) => 512 * statSync(`${directory}/${name}`).blocks > segmentBytes).length;
}

t.test(
  'a store member can write and restart on a full disk, and refills its reserved space once space is freed',
  onOwnMachine('fallocate'),
  async (t) => {
    sh(`mkdir ${disk}; mount -t tmpfs -o size=80m none ${disk}`);
    const first = await startMember(t);
    await until(countSpares, { equals: 3 });
    const filler = await startScript(
      t,
      `echo; while :; do cat /dev/zero >>${disk}/filler 2>/dev/null; sleep 0.01; done`,
    );
    await until(() => statfsSync(disk).bfree, { equals: 0 });
    for (let i = 0; i < 28; i++) await first.kv.put({ key: `k/${i}`, value });
    t.equal(countSpares(), 1, 'two spare files have become segments');
    process.kill(filler.pid, 'SIGKILL');
    await first.stop();

    const segment = `${disk}/data/log/${readdirSync(`${disk}/data/log`).sort().at(-1)}`;
    sh(`printf torn >>${segment}; cat /dev/zero >>${disk}/filler || :`);
    const second = await startMember(t);
    t.ok(second.logger.lines.some(([, message]) => message === 'truncated the unsynced tail of the log'));
    t.ok(512 * statSync(segment).blocks > segmentBytes, 'a segment whose torn tail is cut off keeps its reserve');
    await second.kv.put({ key: 'k/last', value });
    t.equal((await second.kv.range({ ...prefixRange('k/'), countOnly: true })).count, 29);
    sh(`rm ${disk}/filler`);
    await until(countSpares, { equals: 3 });
  },
);

t.test(
  'a store member logs a failure to reserve disk space on a file system that does not support it, and keeps working',
  onOwnMachine('fallocate'),
  async (t) => {
    sh(`rm -r ${disk}/data`);
    standIn(t, 'fallocate', 'echo Operation not supported >&2; exit 1');
    override(t, process.env, 'PATH', '/usr/local/sbin:/usr/bin:/bin');
    const { kv, logger } = await startMember(t);
    await until(() => logger.lines.some(([, message]) => message === 'failed to reserve disk space for the log'));
    await t.resolves(kv.put({ key: 'k', value }));
  },
);
