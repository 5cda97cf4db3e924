/** Tests what `join` learns from a cluster before it changes anything. */
import { configMaps } from '@flotilla/api';
import { create } from '@flotilla/api-client/test/support/objects';
import { noon } from '@flotilla/base/test/support/clocks';
import { type MachineRecord, authorityHash } from '@flotilla/cluster';
import { createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { checkJoin } from '../../dist/set-up/join.js';
import { clusterInfo, clusterInfoKubeconfig, flotillaConfig } from '../../dist/trust/cluster-info.js';
import { merge, serverRecord, workerRecord } from '../support/bench.ts';
import { createMemoryMachine } from '../support/memory-machine.ts';

/** Returns a machine that resumes a killed join, which has already chosen the machine's address. */
async function createJoiningMachine(t: Test, record: MachineRecord) {
  const machine = await createMemoryMachine(t, record);
  const { api, address, authority, context } = machine;
  await create(api, configMaps, { metadata: clusterInfo, data: { kubeconfig: clusterInfoKubeconfig(machine) } });
  const join = { role: record.role, token: 'a.b', servers: [address], caHash: authorityHash(authority) };
  const check = (changes = {}) => checkJoin({ type: 'join', join }, { ...context, ...changes }, record);
  return { ...machine, check };
}

t.test("checkJoin measures the clock's skew in both directions, and does not count a slow response", async (t) => {
  const { check, script, context } = await createJoiningMachine(t, serverRecord);
  const differs = (seconds: number) =>
    `PREFLIGHT_FAILED: this machine's clock differs from the cluster's by ${seconds} s`;
  // The times, in seconds, are those of this machine's clock. The server responds at 0 by its own clock.
  for (const [sent, received, expected] of [
    [-100, 100, 'no failure'],
    [40, 100, differs(40)],
    [-100, -50, differs(50)],
  ] as const) {
    let seconds: number = sent;
    script.intercept = ({ path }, response) => {
      if (path !== '/livez') return;
      response.setHeader('date', new Date(noon).toUTCString());
      seconds = received;
    };
    const clock = { ...context.clock, wallMs: () => noon + seconds * 1_000 };
    t.equal((await describeFailure(check({ clock }))).replace(/: set it.*/, ''), expected);
  }
});

t.test("a worker reads the cluster's ranges with its token, and needs both of them", async (t) => {
  const { check, api, state, server, authority, calls, context } = await createJoiningMachine(t, workerRecord);
  const settings = { podCidr: '10.1.0.0/16', serviceCidr: '10.2.0.0/16' };
  createFiles(state.root, { 'kubeconfigs/node': '' });
  await create(api, configMaps, { metadata: flotillaConfig });
  const publish = (data: object) => api.resource(configMaps).patch(flotillaConfig, merge({ data }));
  for (const data of [{}, { ...settings, serviceCidr: null }, { ...settings, podCidr: null }]) {
    await publish(data);
    t.match(await describeFailure(check()), /^NOT_JOINABLE: /);
  }
  await publish(settings);
  context.said();
  t.strictSame(await check(), { cluster: { server, authority }, record: { ...workerRecord, settings } });
  t.strictSame([calls.at(-1)?.user, context.said()], ['a.b', [`found the cluster at ${server}, and verified its CA`]]);
});

t.test('a failed discovery gets no firewall advice if the server has responded', async (t) => {
  const { check, api, address } = await createJoiningMachine(t, workerRecord);
  await api.resource(configMaps).delete(clusterInfo);
  t.strictSame((await describeFailure(check())).split('\n'), [
    'DISCOVERY_FAILED: no server of the cluster could be reached and verified:',
    `  ${address}: it answers 404 for the ConfigMap kube-public/cluster-info`,
  ]);
});
