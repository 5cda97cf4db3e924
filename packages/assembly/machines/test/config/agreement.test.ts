/** Tests the settings on which machines must agree, and how the manifest folders of several servers interact. */
import { renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import type { MachineRecord } from '@flotilla/cluster';
import { configMaps, nodes } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { systemClock } from '@flotilla/base';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { configFindings, configReport, joinDisagreements, sharedSettings } from '../../dist/config/agreement.js';
import { type MachineConfig, defaultMachineConfig } from '../../dist/config/machine-config.js';
import { machineSpec } from '../../dist/spec.js';
import { addNode, nodeWith, serverRecord, startKind, workerRecord } from '../support/bench.ts';
import { startLoneServer } from '../support/lone-server.ts';

function settingsFor(fields: Partial<MachineConfig>, record: MachineRecord = serverRecord) {
  const config = { ...defaultMachineConfig(), ...fields };
  return sharedSettings(
    machineSpec(record, { stateDirectory: '/s', servers: [], ownNames: [], datastore: undefined, config }),
  );
}

const nodeSharing = (name: string, settings: unknown) =>
  nodeWith(name, { annotations: { [configReport.settings]: JSON.stringify(settings) } });

t.test(
  "a joining server must match the existing servers' timings and API server flags, while a worker must match only their node monitor grace period and network",
  async (t) => {
    const policyIn = (directory: string, digit: string): string =>
      `--audit-policy-file=${directory}/${digit.repeat(64)}`;
    const own = settingsFor({ apiServerFlags: [policyIn('/a', '1'), '--audit-log-path=/x'] });
    const differences = (fields: Partial<MachineConfig>) =>
      joinDisagreements(settingsFor(fields), [nodeSharing('a', own)]).map((problem) => problem.split(' ')[0]);
    t.strictSame(differences({ apiServerFlags: ['--audit-log-path=/y', policyIn('/b', '1')] }), []);
    t.strictSame(differences({ apiServerFlags: [policyIn('/a', '2'), '--audit-log-path=/x'] }), ['apiServerFlags']);
    const nodeTimings = {
      monitorGraceSeconds: 99,
      podEvictionSeconds: 99,
      notReadyEvictionSeconds: 99,
      pressureTransitionSeconds: 99,
      volumeTrashSeconds: 99,
    };
    t.strictSame(
      differences({
        nodes: nodeTimings,
        electionTtlSeconds: 99,
        rebalance: false,
        trustedNetwork: true,
        store: { heartbeatIntervalMs: 99, electionTimeoutMs: 999 },
      }),
      Object.keys(own),
    );
    t.strictSame(settingsFor({ nodes: nodeTimings }, workerRecord), {
      'nodes.monitorGraceSeconds': 99,
      trustedNetwork: 'false',
    });
  },
);

t.test('joinDisagreements accepts a shared setting whose value matches that of any one server', async (t) => {
  const servers = [nodeSharing('a', { x: 1 }), nodeSharing('b', { x: 2 }), nodeWith('older')];
  t.strictSame(joinDisagreements({ x: 2, y: 1 }, servers), []);
  t.strictSame(joinDisagreements({ x: 3 }, servers), [
    'x is 3 on this machine, but 1 on a and 2 on b: give it the same value in /etc/flotilla/config.yaml, or copy that file from a server',
  ]);
});

t.test(
  'configFindings reports rejected configs and differing settings, and ignores malformed annotations',
  async (t) => {
    const agreeing = ['a', 'b', 'c', 'd', 'e'].map((name) => nodeSharing(name, { x: 1 }));
    const malformed = [
      nodeSharing('f', [1]),
      nodeSharing('g', { x: '\x1b' }),
      nodeWith('h', { annotations: { [configReport.settings]: '{' } }),
    ];
    t.strictSame(configFindings([...agreeing, ...malformed]), []);
    const rejecting = nodeWith('r', { annotations: { [configReport.problem]: 'line 3' } });
    t.strictSame(
      configFindings([...agreeing, nodeSharing('w', { x: 2 }), rejecting]).map(
        ({ cause, remedy }) => `${cause}: ${remedy}`,
      ),
      [
        'r has rejected its config, and runs with its previous settings (line 3): correct it, and restart Flotilla there',
        'x is 1 on a, b, c and 2 more and 2 on w: give them the same value in /etc/flotilla/config.yaml, and restart Flotilla where it has changed',
      ],
    );
  },
);

t.test(
  'if several servers have a manifest for the same object, the newest file wins, and removing the files does not delete the object',
  async (t) => {
    const server = await startLoneServer();
    const { admin } = server;
    const clock = {
      ...systemClock,
      after: (delayMs: number, callback: () => void) => systemClock.after(delayMs / 20, callback),
    };
    const folders = { a: createDirectory(t), b: createDirectory(t), c: '/absent' };
    const running: { close(): Promise<void> }[] = [];
    t.teardown(() => Promise.all(running.map((one) => one.close())).then(() => server.close()));
    const start = async (nodeName: keyof typeof folders, isRequired = false) => {
      const options = { nodeName, folder: folders[nodeName], isRequired };
      const started = await startKind(t, 'manifests', options, { clock, admin });
      running.push(started);
      return started;
    };
    const place = { namespace: 'default', name: 'shared' };
    const put = (name: 'a' | 'b', value: string, modifiedSeconds: number): void => {
      // A file that changed in two steps could be applied twice, the second time after the next edit.
      const file = `${folders[name]}/.draft`;
      writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: place, data: { value } }));
      utimesSync(file, modifiedSeconds, modifiedSeconds);
      renameSync(file, `${folders[name]}/map.json`);
    };
    const read = () => unlessNotFound(admin.api.resource(configMaps).get(place));
    const untilValue = (value: string) => until(async () => (await read())?.data?.['value'] === value);
    const problems = async () =>
      configFindings((await admin.api.resource(nodes).list()).items).map(({ cause }) => cause);
    for (const name of Object.keys(folders)) await addNode(admin.api, name);

    put('a', 'new', 2_000);
    put('b', 'old', 1_000);
    await Promise.all([start('a'), start('c')]);
    await untilValue('new');
    const { resourceVersion } = (await read())?.metadata ?? {};
    const { logger } = await start('b');
    await until(async () => (await problems()).length > 0);
    t.match(
      logger.lines.findLast(([, message]) => message === 'failed to apply the manifests'),
      { 0: 'warn', 2: { reason: 'a newer file' } },
    );
    t.strictSame(await problems(), [
      `b can't apply its manifests: ${folders.b}/map.json: ConfigMap shared: server a has applied a newer file: copy that file to this server, or touch this one to apply it`,
    ]);
    put('b', 'new', 1_500);
    await until(async () => (await problems()).length, { equals: 0 });
    t.equal((await read())?.metadata.resourceVersion, resourceVersion, 'the second server has written nothing');

    put('b', 'edited on b', 3_000);
    await untilValue('edited on b');
    put('b', 'rolled back on b', 500);
    await untilValue('rolled back on b');
    put('b', 'from a wrong clock', Date.now() / 1_000 + 86_400);
    await untilValue('from a wrong clock');
    put('a', 'edited on a', 4_000);
    await untilValue('edited on a');

    for (const folder of [folders.a, folders.b]) rmSync(`${folder}/map.json`);
    await start('c', true);
    await until(async () => (await problems()).length > 0);
    t.match((await problems()).join('\n'), /^c can't apply its manifests: .*ENOENT[^\n]*$/);
    t.equal((await read())?.data?.['value'], 'edited on a');
  },
);

t.test("servers compare a digest of their API server flags, whatever the flags' order", async (t) => {
  const [ab, ba] = [settingsFor({ apiServerFlags: ['--a', '--b'] }), settingsFor({ apiServerFlags: ['--b', '--a'] })];
  t.strictSame(ab, ba);
  t.hasStrict(ab, { 'store.heartbeatIntervalMs': 200, 'store.electionTimeoutMs': 1_000, rebalance: 'true' });
  const servers = ['a', 'b', 'c', 'd'].map((name) => nodeSharing(name, ab));
  t.match(configFindings([...servers, nodeSharing('e', settingsFor({}))]), [
    {
      subject: 'cluster',
      cause: /^apiServerFlags is version \w{8} on a, b, c, d and empty on e$/,
      remedy: 'the same flags and the same files',
    },
  ]);
  const hostile = (n: number) => nodeSharing('w', { 'a\x1b': n, '\x1ba': n, list: [n], text: `${n}\x1b${n}` });
  t.strictSame(configFindings([hostile(1), hostile(2)]), []);
});
