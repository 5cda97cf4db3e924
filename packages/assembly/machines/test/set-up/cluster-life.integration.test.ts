/**
 * Tests the life cycle of a cluster of machines, from `init` to the last `leave`. The subtests run in order, and each
 * starts from the state that the previous one left.
 */
import { until } from '@flotilla/base/test/support/until';
import { onOwnSystem } from '../support/own-system.ts';
import { existsSync, mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  addressSettings,
  certificateSigningRequests,
  configMaps,
  leases,
  nodeIdentityPlace,
  nodes,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { addClaim } from '@flotilla/backup/test/support/volumes';
import { OperatingError, createManualClock, systemClock } from '@flotilla/base';
import { createSteppedClock } from '@flotilla/base/test/support/clocks';
import { readApiServers } from '@flotilla/api-client/daemon';
import { readMachineRecord, readRunning, rememberApiServers, writeMachineRecord } from '@flotilla/cluster';
import { revokeNode } from '@flotilla/cluster/node-lifecycle';
import { createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import { sh } from '@flotilla/linux/test/support/own-machine';
import t from 'tap';
import { withNodeClient } from '../../dist/clients/clients.js';
import { openBackupFile } from '../../dist/snapshots/backup-file.js';
import { requireRecord } from '../../dist/context.js';
import {
  checkWholeCluster,
  leaveCluster,
  parseJoinString,
  removeMachine,
  removeWorker,
  setUpMachine,
} from '../../dist/index.js';
import { machineStatus } from '../../dist/maintenance/status.js';
import type { JoinRequest } from '../../dist/set-up/request.js';
import { pendingKeyFile } from '../../dist/trust/enrollment.js';
import { createJoinString } from '../../dist/trust/tokens.js';
import { virtualAddressLease } from '../../dist/virtual-address/lease.js';
import { addNode, merge, serverRecord, signal, startKind } from '../support/bench.ts';
import { type TestMachine, createMachine, founder } from '../support/machine.ts';

const claimFile = '/run/flotilla-server-token.claim';
const found = 'found the cluster at https://192.0.2.1:16443, and verified its CA';
const alone = 'the store has 1 voter, and tolerates no failure until there are three servers';
const unchecked = 'no other node is Ready, so the pod network was not checked';
const warnings: string[] = [];
const confirm = (warning: string): Promise<void> => Promise.resolve(void warnings.push(warning));
const decline = (): Promise<void> => Promise.reject(new OperatingError('NOT_CONFIRMED', 'declined'));
const createPodWait = () => ({ clock: systemClock, report: () => undefined, kill: signal });
const leave = (machine: TestMachine, options = {}) =>
  leaveCluster(machine, { force: false, confirm, createPodWait, ...options });
const nodeNames = async () => (await founder().api.resource(nodes).list()).items.map(({ metadata }) => metadata.name);
const memberNames = async () =>
  (await founder().etcd.cluster.memberList({ linearizable: true }))
    .map(({ name, isLearner }) => name + (isLearner ? ' (learner)' : ''))
    .sort();
const labelsOn = async (name: string) => (await founder().api.resource(nodes).get({ name })).metadata.labels ?? {};
const hasIdentity = async (name: string) =>
  Boolean(await unlessNotFound(founder().api.resource(configMaps).get(nodeIdentityPlace(name))));
const failing = (machine: TestMachine): TestMachine => ({
  ...machine,
  service: { ...machine.service, start: () => Promise.reject(new Error('the unit is masked')) },
});

await t.test(
  'a cluster of machines goes through its life cycle, from init through joins to the last leave',
  { ...onOwnSystem, timeout: 600_000 },
  async (t) => {
    const [worker, two, one] = [createMachine(t, 'worker'), createMachine(t, 'two'), createMachine(t, 'one')];
    const init = {
      type: 'init',
      nodeName: 'one',
      address: '192.0.2.1',
      podCidr: '10.50.0.0/16',
      tlsSans: ['k8s.example'],
    } as const;
    const settings = { podCidr: '10.50.0.0/16', serviceCidr: '10.96.0.0/12' };
    mkdirSync(one.state.root, { mode: 0o755 });
    const { record, joinString } = await setUpMachine(init, one);
    const asWorker: JoinRequest = {
      type: 'join',
      join: parseJoinString(joinString ?? ''),
      nodeName: 'worker',
      address: '192.0.2.3',
    };
    const serverJoin = parseJoinString(await createJoinString({ api: founder().api, role: 'server' }));
    const asServer: JoinRequest = { type: 'join', join: serverJoin, nodeName: 'two', address: '192.0.2.2' };

    await t.test(
      "init marks the machine record complete, labels the server's Node, and returns a join string for workers",
      async (t) => {
        t.strictSame(record, {
          ...serverRecord,
          settings,
          tlsSans: ['k8s.example'],
          ignoresCni: true,
          initialCluster: 'one=https://192.0.2.1:2380',
          setUpAtMs: record.setUpAtMs,
        });
        t.type(record.setUpAtMs, 'number');
        t.strictSame(one.said(), [
          'using the address 192.0.2.1 of eth0, as --address says',
          'node one is Ready',
          alone,
        ]);
        t.equal(statSync(one.state.root).mode & 0o777, 0o700);
        t.equal((await labelsOn('one'))['node-role.kubernetes.io/control-plane'], '');
        t.equal(asWorker.join.role, 'worker');
        t.strictSame((await founder().api.resource(configMaps).get(addressSettings)).data, {
          loadBalancers: 'all',
          nodePorts: 'cluster',
        });
      },
    );

    await t.test(
      "repeating flotilla init restarts the machine's Flotilla service only if a setting has changed",
      async (t) => {
        await setUpMachine(init, one);
        const { record } = await setUpMachine({ type: 'init', tlsSans: ['other.example'] }, one);
        t.strictSame(record.tlsSans, ['other.example']);
        t.strictSame(one.starts, [undefined, false, true]);
        t.strictSame(one.said(), ['resuming server one', 'resuming server one']);
      },
    );

    await t.test(
      "join is rejected if the machine's clock is wrong, or if a local network overlaps the cluster's CIDR ranges",
      async (t) => {
        const clock = { ...worker.clock, wallMs: () => Date.now() + 3_600_000 };
        t.match(
          await describeFailure(setUpMachine(asWorker, { ...worker, clock })),
          /^PREFLIGHT_FAILED: this machine's clock differs from the cluster's by 3[56]\d\d s/,
        );
        sh('ip route add 10.50.1.0/24 dev eth0');
        t.equal(
          await describeFailure(setUpMachine(asWorker, worker)),
          "PREFLIGHT_FAILED: the pod range 10.50.0.0/16 overlaps this machine's network 10.50.1.0/24 on eth0: renumber that network, or create the cluster with other ranges",
        );
        sh('ip route del 10.50.1.0/24');
        t.notOk(existsSync(worker.state.root));
      },
    );

    await t.test("a join that can't reach any server suggests the commands that open a firewall for it", async (t) => {
      const join = { ...asWorker.join, servers: ['198.51.100.1:6443'] };
      const reason =
        '198.51.100.1:6443: connect ENETUNREACH .*; open this TCP port there\\. .* give it that as --address';
      t.match(
        await describeFailure(setUpMachine({ ...asWorker, join }, worker)),
        new RegExp(`^DISCOVERY_FAILED: .*\\n  ${reason}\\nIf ufw is active there, run there:\\n.* from 192.0.2.3 to`),
      );
      t.match(
        await describeFailure(setUpMachine({ ...asWorker, join, address: 'absent0' }, worker)),
        new RegExp(`^DISCOVERY_FAILED: .*\\n  ${reason}$`),
        "the commands need this machine's address",
      );
    });

    await t.test(
      'a join under a node name that is already taken is rolled back, and the existing node is not affected',
      async (t) => {
        t.match(
          await describeFailure(setUpMachine({ ...asWorker, nodeName: 'one' }, worker)),
          /^SET_UP_FAILED: the node name "one" is taken: choose another with --node-name, .*remove one` on a server\nAll changes were undone.$/,
        );
        t.strictSame([await nodeNames(), existsSync(worker.state.root)], [['one'], false]);
        worker.said();
      },
    );

    await t.test("a join that is interrupted while it awaits its certificate frees the node's name", async (t) => {
      const requests = founder().api.resource(certificateSigningRequests);
      const { resourceVersion } = await requests.list();
      const interrupt = new AbortController();
      const failure = describeFailure(setUpMachine(asWorker, { ...worker, signal: interrupt.signal }));
      for await (const { type } of requests.watch({ resourceVersion })) if (type === 'ADDED') break;
      interrupt.abort();
      t.equal(await failure, 'SET_UP_FAILED: join was interrupted\nAll changes were undone.');
      t.ok(worker.said().includes('node worker has its certificate'));
      t.notOk(await hasIdentity('worker'));
    });

    await t.test(
      'if a join was killed before it got its certificate, flotilla leave warns that the node name may stay reserved for ten minutes',
      async (t) => {
        const keyFile = pendingKeyFile(worker.state, 'worker');
        mkdirSync(dirname(keyFile), { recursive: true, mode: 0o700 });
        writeFileSync(keyFile, '');
        const record = readMachineRecord(one.state) ?? serverRecord;
        writeMachineRecord(worker.state, {
          ...record,
          role: 'worker',
          origin: 'join',
          nodeName: 'worker',
          isComplete: false,
        });
        await leave(worker);
        t.match(worker.said().at(-1), 'the cluster may keep the node name "worker" reserved for 10 minutes');
      },
    );

    await t.test("a join is rolled back if the machine's timing settings differ from the servers'", async (t) => {
      const publish = (settings: string | null) =>
        founder()
          .api.resource(nodes)
          .patch({ name: 'one' }, merge({ metadata: { annotations: { 'flotilla.dev/shared-settings': settings } } }));
      await publish('{"nodes.monitorGraceSeconds":77}');
      t.match(
        await describeFailure(setUpMachine(asWorker, worker)),
        /^SET_UP_FAILED: nodes.monitorGraceSeconds is \d+ on this machine, but 77 on one: .*\nAll changes were undone.$/,
      );
      t.strictSame([await hasIdentity('worker'), existsSync(worker.state.root)], [false, false]);
      await publish(null);
      worker.said();
    });

    await t.test(
      "a worker that joins gets the cluster's CIDR ranges, but none of the cluster's private keys",
      async (t) => {
        const result = await setUpMachine(asWorker, worker);
        t.hasStrict(result.record, { role: 'worker', origin: 'join', isComplete: true, settings });
        t.equal(result.joinString, undefined);
        t.strictSame(worker.said(), [
          found,
          'using the address 192.0.2.3 of eth0, as --address says',
          'node worker has its certificate',
          'node worker is Ready',
          unchecked,
        ]);
        t.strictSame(readApiServers(worker.state.apiServers), ['192.0.2.1:16443']);
        t.notOk(existsSync(`${worker.state.pki}/ca.key`));
        t.notOk('node-role.kubernetes.io/control-plane' in (await labelsOn('worker')));
      },
    );

    await t.test(
      'repeating join on a worker enrolls its node again after a revocation, and rejects a join token for a different cluster',
      async (t) => {
        const foreign = { ...asWorker, join: { ...asWorker.join, caHash: `sha256:${'0'.repeat(64)}` } };
        t.equal(
          await describeFailure(setUpMachine(foreign, worker)),
          'PREFLIGHT_FAILED: this machine belongs to another cluster: `flotilla leave` that one first',
        );
        await setUpMachine(asWorker, worker);
        await revokeNode(founder().api, 'worker');
        await until(() => machineStatus(worker, 60_000).then(({ nodes }) => nodes.length === 0));
        await setUpMachine({ ...asWorker, join: { ...asWorker.join, servers: ['192.0.2.1:6443'] } }, worker);
        t.strictSame(worker.starts, [undefined, false, true]);
        t.strictSame(worker.said(), ['resuming worker worker', 'resuming worker worker']);
        t.ok(await hasIdentity('worker'));
        await addNode(founder().api, 'worker', { address: '192.0.2.3' });
      },
    );

    await t.test("a server's failed join leaves no store learner and no node identity behind", async (t) => {
      t.equal(
        await describeFailure(setUpMachine(asServer, failing(two))),
        'SET_UP_FAILED: the unit is masked\nAll changes were undone.',
      );
      t.equal(two.said().at(-1), 'failed; undoing all changes');
      t.strictSame(
        [await memberNames(), await hasIdentity('two'), existsSync(two.state.root)],
        [['one'], false, false],
      );
    });

    await t.test(
      'a second server can retry its join with the same token, and its store member stays a learner',
      async (t) => {
        const { record } = await setUpMachine(asServer, two);
        t.hasStrict(record, { role: 'server', origin: 'join', settings, initialCluster: 'two=https://192.0.2.2:2380' });
        t.strictSame(two.said().slice(2), [
          "fetched the cluster's keys",
          'joined the store as a learner',
          'node two is Ready',
          unchecked,
          'the store has 1 voter and 1 learner, and tolerates no failure until there are three servers',
        ]);
        t.strictSame(await memberNames(), ['one', 'two (learner)']);
        const candidates = await founder().etcd.kv.range({
          key: '/flotilla/members/candidates/',
          rangeEnd: '/flotilla/members/candidates0',
        });
        t.equal(candidates.kvs.length, 1);
        t.notOk(existsSync(claimFile));
      },
    );

    await t.test(
      'machines publish their status reports on their Nodes, and save the list of API servers',
      async (t) => {
        const { root: stateDirectory, kubeconfig, snapshots } = one.state;
        createFiles(snapshots, { '2026-01-01T00-00-00Z.db': '', '2126-06-01T12-00-00Z.db': '' });
        for (const nodeName of ['one', 'two']) {
          const clock = createSteppedClock();
          const { logger } = await startKind(t, 'node-report', { nodeName, kubeconfig, stateDirectory }, { clock });
          t.strictSame([await clock.asleep(), await clock.step(), logger.take()], [3_000, 30_000, []]);
        }
        const serversFile = '/run/servers.json';
        await startKind(t, 'server-list', { kubeconfig, serversFile }, { clock: createManualClock() });
        const { logger } = await startKind(
          t,
          'server-list',
          { kubeconfig, serversFile: '/run/absent/servers.json' },
          { clock: createManualClock() },
        );
        await until(() => existsSync(serversFile) && logger.lines.length > 0);
        t.strictSame(readApiServers(serversFile), ['192.0.2.1:16443']);
        t.match(logger.lines[0], ['warn', 'failed to save the list of API servers', { reason: /ENOENT/ }]);
      },
    );

    await t.test(
      'status on a server queries the store members, and probes the kubelets of the other machines',
      async (t) => {
        const status = await machineStatus(one, 60_000);
        t.match(status.members, [
          { name: 'one', address: '192.0.2.1', state: 'leader' },
          { name: 'two', isLearner: true, state: 'follower' },
        ]);
        t.match(status.nodes[0], { name: 'one', role: 'server', lastSnapshotMs: Date.parse('2126-06-01T12:00:00Z') });
        t.strictSame(
          status.processes.map(({ name }) => name),
          ['one'],
        );
        const aboutKubelets = ({ findings }: typeof status) =>
          findings.filter(({ code, subject }) => code === 'kubelet-unreachable' && subject === 'node/two');
        t.match(aboutKubelets(status), [
          {
            cause: "the kubelet of two can't be reached (ECONNREFUSED), so logs, exec and metrics fail",
            remedy: 'open TCP port 20252 of 192.0.2.2 for the servers',
          },
        ]);
        const onWorker = await machineStatus(worker, 60_000);
        t.strictSame(aboutKubelets(onWorker), aboutKubelets(status), 'a worker gets the findings from a server');
        t.strictSame(
          aboutKubelets({ ...status, findings: await checkWholeCluster(worker) }),
          aboutKubelets(status),
          'so does a join',
        );
      },
    );

    await t.test(
      'flotilla node remove fails if it targets the local machine, if it runs on a worker, or if it targets a server but has no access to the store',
      async (t) => {
        const removal = (name: string) => ({ name, force: true, confirm });
        t.equal(
          await describeFailure(() => removeMachine(removal('one'), one)),
          'REMOVAL_UNSAFE: one is this machine: `flotilla leave` removes it',
        );
        t.equal(
          await describeFailure(() => removeMachine(removal('one'), worker)),
          'NOT_A_SERVER: this machine is a worker: run this on a server',
        );
        t.equal(
          await describeFailure(removeWorker(founder().api, removal('two'), one)),
          'NOT_A_SERVER: two is a server: run this on another server, which can reach the store',
        );
        t.match(await describeFailure(removeWorker(founder().api, removal('absent'), one)), /^NODE_NOT_FOUND/);
        t.match(await describeFailure(removeMachine(removal('absent'), one)), /^NODE_NOT_FOUND/);
        for (const name of ['x', 'y']) await addNode(founder().api, name);
        await removeWorker(founder().api, removal('x'), one);
        await removeMachine(removal('y'), one);
        t.strictSame([await nodeNames(), one.said()], [['one', 'two', 'worker'], []]);
      },
    );

    await t.test(
      'a worker that holds volume data leaves only after confirmation, and the volume files are kept',
      async (t) => {
        await addClaim(founder().api, 'db', { node: 'worker' });
        createFiles(worker.state.volumes, { 'pvc-db_default_db/table': 'rows' });
        for (const force of [false, true])
          t.equal(await describeFailure(leave(worker, { force, confirm: decline })), 'NOT_CONFIRMED: declined');
        t.ok(readRunning(worker.state.running));
        await leave(worker);
        t.match(warnings.splice(0), [/on node worker.*\n {2}default\/db\n/]);
        t.strictSame(worker.said(), [
          'draining node worker',
          'node worker is removed from the cluster',
          'the data of the volumes is kept in /var/lib/worker/volumes',
        ]);
        t.strictSame(
          [await nodeNames(), await hasIdentity('worker'), readdirSync(worker.state.root)],
          [['one', 'two'], false, ['volumes']],
        );
      },
    );

    await t.test(
      'leave on a server removes its store member and its Node, and frees the virtual address',
      async (t) => {
        const withVirtual = { ...settings, virtualAddress: '192.0.2.100' };
        writeMachineRecord(two.state, { ...(readMachineRecord(two.state) ?? record), settings: withVirtual });
        await create(founder().api, leases, { metadata: virtualAddressLease, spec: { holderIdentity: 'two' } });
        // A server that has lost its label is still a member, so `two` is not the last one.
        const unlabel = merge({ metadata: { labels: { 'node-role.kubernetes.io/control-plane': null } } });
        await founder().api.resource(nodes).patch({ name: 'one' }, unlabel);
        await leave(two, { force: true });
        t.notOk((await founder().api.resource(leases).get(virtualAddressLease)).spec?.holderIdentity);
        t.strictSame(two.said(), ['left the store', 'node two is removed from the cluster']);
        t.strictSame([await nodeNames(), await memberNames(), existsSync(two.state.root)], [['one'], ['one'], false]);
      },
    );

    await t.test(
      'flotilla node remove removes the store member of a server whose Node is already deleted, and flotilla leave then still cleans up that server',
      async (t) => {
        const join = parseJoinString(await createJoinString({ api: founder().api, role: 'server' }));
        await setUpMachine({ ...asServer, join }, two);
        await founder().api.resource(nodes).delete({ name: 'two' });
        await removeMachine({ name: 'two', force: true, confirm }, one);
        t.strictSame([await memberNames(), one.said()], [['one'], [alone]]);
        await two.service.remove();
        two.said();
        await leave(two);
        t.strictSame(two.said(), [
          'the cluster no longer accepts the key of two; if it still lists this machine, `flotilla node remove two` removes it',
        ]);
        t.notOk(existsSync(two.state.root));
      },
    );

    await t.test(
      "leave --force asks before it erases the store's only voter, and changes nothing if declined",
      async (t) => {
        const join = parseJoinString(await createJoinString({ api: founder().api, role: 'server' }));
        await setUpMachine({ ...asServer, join }, two);
        await two.service.remove();
        t.equal(await describeFailure(leave(one, { force: true, confirm: decline })), 'NOT_CONFIRMED: declined');
        t.strictSame(await memberNames(), ['one', 'two (learner)']);
        await removeMachine({ name: 'two', force: true, confirm }, one);
        await leave(two);
        for (const machine of [one, two]) machine.said();
      },
    );

    await t.test('a server whose Node was deleted still removes its own store member when it leaves', async (t) => {
      const join = parseJoinString(await createJoinString({ api: founder().api, role: 'server' }));
      await setUpMachine({ ...asServer, join }, two);
      await revokeNode(founder().api, 'two');
      const askAsNode = () => withNodeClient(two, requireRecord(two.state), (api) => api.resource(nodes).list());
      await until(async () => (await describeFailure(askAsNode())).includes('Unauthorized'));
      await leave(two);
      t.match(two.said().at(-1), /^the cluster no longer accepts the key of two/);
      t.strictSame(await memberNames(), ['one']);
    });

    await t.test("join is rejected if the flotilla-config ConfigMap lacks the cluster's CIDR ranges", async (t) => {
      const place = { namespace: 'kube-system', name: 'flotilla-config' };
      // The server restores the ConfigMap every 30 s. If that happens between the patch and the join, the test tries
      // again.
      const attempt = async (): Promise<string> => {
        await founder()
          .api.resource(configMaps)
          .patch(place, merge({ data: { podCidr: null } }));
        const failure = await describeFailure(setUpMachine(asWorker, failing(worker)));
        return failure.includes('masked') && (await founder().api.resource(configMaps).get(place)).data?.['podCidr']
          ? await attempt()
          : failure;
      };
      t.equal(await attempt(), "NOT_JOINABLE: the ConfigMap kube-system/flotilla-config lacks the cluster's ranges");
    });

    await t.test(
      'resuming a server that is no longer a store member reports that it was removed from its cluster',
      async (t) => {
        const before = readFileSync(one.state.machine);
        writeMachineRecord(one.state, { ...record, nodeName: 'former' });
        rememberApiServers(one.state.apiServers, ['192.0.2.1:6443']);
        await setUpMachine({ type: 'init' }, one);
        writeFileSync(one.state.machine, before);
        t.strictSame(one.said(), [
          'resuming server former',
          'this server was removed from its cluster: `flotilla leave` cleans it, and it can then join again; Flotilla keeps running, and its logs are /var/lib/one/logs/*.log',
        ]);
      },
    );

    await t.test('the last server of a cluster can only leave with --force', async (t) => {
      t.equal(
        await describeFailure(leave(one)),
        'LAST_SERVER: one is the last server, and the cluster ends with it: --force deletes the cluster',
      );
      t.ok(readMachineRecord(one.state));
      await addClaim(founder().api, 'last', { node: 'one' });
      await leave(one, { force: true });
      t.match(warnings.splice(0), [/only copy of its cluster: it is the last server/, /default\/last/]);
      const [, file = '', passphraseFile = ''] = /restore (\S+) --passphrase-file (\S+)`/.exec(one.said().join()) ?? [];
      const passphrase = readFileSync(passphraseFile, 'utf8').trim();
      t.ok((await openBackupFile({ file, passphrase }, t.testdir())).revision > 1, 'the last snapshot can be restored');
      t.strictSame(readdirSync(one.state.root), ['last-snapshots']);
    });
  },
);
