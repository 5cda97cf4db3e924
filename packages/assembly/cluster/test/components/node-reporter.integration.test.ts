/** Tests the kubelet's `/flotilla/report` with real file systems and a real network namespace. */
import { coverDirectory, onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import type { Clock } from '@flotilla/base';
import { createPollingClock } from '@flotilla/base/test/support/clocks';
import type { NodeReport } from '@flotilla/status/node';
import t, { type Test } from 'tap';
import { startNodeReporter } from '../../dist/programs/node-reporter.js';
import { serveHttp } from '../support/bench.ts';

const isolated = onOwnMachine('nft', 'perl', 'nsenter');
const flags = { 'cluster-dns': ['127.0.0.10'], 'cluster-domain': 'example' };
const choice = { name: 'sandbox', rootDirectory: '/run/node' };

/** Skips the pauses between probes, and never fires a longer timer. So no probe times out: every target answers or refuses. */
function skipPauses(pauseMs: number): Clock {
  const polling = createPollingClock();
  return {
    ...polling,
    after: (delayMs, callback) => (delayMs > pauseMs ? { cancel: () => undefined } : polling.after(delayMs, callback)),
  };
}

function startReporter(t: Test, changes: object = {}) {
  const nodeResolver = () => ({ servers: ['127.0.0.53'] });
  const options = { choice, network: {}, runtime: {}, nodeResolver, flags, clock: skipPauses(250), ...changes };
  const { report, close } = startNodeReporter(options as never);
  t.teardown(close);
  return (query = '') => report(new URLSearchParams(`${query}&timeoutMs=180000`)) as Promise<NodeReport>;
}

void t.test("the report has each of the node's disks with its highest eviction threshold", isolated, async (t) => {
  const paths = ['state', 'state/store', 'state/volumes/extra', 'node', 'images', 'logs'].map((name) => `/run/${name}`);
  for (const path of paths) sh(`mkdir -p ${path}; mount -t tmpfs -o size=1m none ${path}`);
  sh('mount -o remount,bind,ro /run/logs');
  const thresholds = [
    { signal: 'nodefs.available', below: { units: 100 } },
    { signal: 'nodefs.available', below: { fraction: 0.5 } },
    { signal: 'imagefs.inodesFree', below: { units: 7 } },
  ];
  const imageFsInfo = () => ({ image_filesystems: [{ fs_id: { mountpoint: '/run/images' } }] });
  const { disks, writes } = await startReporter(t, {
    flags: { ...flags, 'cluster-state-dir': '/run/state', 'node-log-dir': '/run/logs' },
    eviction: { thresholds },
    runtime: { images: { imageFsInfo } },
  })();
  t.strictSame(
    Object.fromEntries(disks.map(({ path, bytes, inodes }) => [path, [bytes.evictsBelow, inodes.evictsBelow]])),
    {
      ...Object.fromEntries(paths.map((path) => [path, [0, 0]])),
      '/run/node': [2 ** 19, 0],
      '/run/images': [0, 7],
    },
  );
  t.match(writes?.failures, { length: 1, 0: { path: '/run/logs', reason: 'EROFS' } });
  const runtime = { images: { imageFsInfo: () => Promise.reject(new Error('the runtime is down')) } };
  t.match(await startReporter(t, { runtime })(), {
    disks: { length: 1, 0: { path: '/run/node' } },
    writes: { failures: { length: 0 } },
  });
});

void t.test('the report says why the pod network was not probed', isolated, async (t) => {
  for (const [changes, network] of [
    [{ choice: { ...choice, name: 'process' } }, { type: 'none' }],
    [{ network: { routes: { isManaged: false } } }, { type: 'foreign' }],
    [{ network: { routes: { isManaged: true } } }, { type: 'failed', reason: 'socket helper' }],
  ] as const)
    t.match(await startReporter(t, { ...changes, flags: { 'cluster-dns': [] } })(), { network });
});

void t.test(
  "a machine's report has its missing tables, and remembers that its name servers once answered",
  isolated,
  async (t) => {
    sh(`ip netns attach flotilla-probe ${process.pid}`);
    // An ordinary user may not read `ip_tables_names`, even in a user namespace.
    coverDirectory(t, `/proc/${process.pid}/net`, {});
    let isOnline = false;
    for (const host of ['127.0.0.10', '127.0.0.53']) {
      const dns = createSocket('udp4', (query, { port, address }) => {
        const isKnown = isOnline || query.includes('\nkubernetes\x07default\x03svc\x07example');
        const [responseCode, answerCount] = isKnown ? [0, 1] : [2, 0];
        query.writeUInt8(responseCode, 3);
        query.writeUInt16BE(answerCount, 6);
        // A delayed answer fails the test if the clock shortens a probe's timeout.
        setTimeout(() => dns.send(query, port, address), 20);
      });
      t.teardown(() => void dns.close());
      await once(dns.bind(53, host), 'listening');
    }
    const report = startReporter(t, { network: { routes: { isManaged: true } } });
    for (const [online, hadUpstream, targets] of [
      [false, false, ['node-dns']],
      [false, false, ['node-dns']],
      [true, true, []],
      [false, true, ['external-dns', 'node-dns']],
    ] as const) {
      isOnline = online;
      const { network } = await report('servers=127.0.0.1:1&hasPolicies=true');
      if (network.type !== 'probed') throw new Error(JSON.stringify(network));
      t.strictSame(
        [network.hadUpstream, network.failures.map(({ target }) => target)],
        [hadUpstream, ['127.0.0.1:1', ...targets]],
      );
      t.ok(network.missingTables.includes('ip flotilla-policies'));
    }
  },
);

void t.test('with the parameter connect, the report has only the state of the given ports', isolated, async (t) => {
  const { host } = new URL((await serveHttp(t, () => undefined)).server);
  t.match(await startReporter(t, { clock: skipPauses(500) })(`connect=${host},127.0.0.1:1`), {
    disks: undefined,
    bound: [host],
    failures: [{ target: /:1$/ }],
  });
});
