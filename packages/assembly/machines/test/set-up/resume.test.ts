/** Tests `init` and `join` on a machine that is already set up. */
import { rmSync } from 'node:fs';
import { configMaps, nodes, unauthorized } from '@flotilla/api';
import { create } from '@flotilla/api-client/test/support/objects';
import { type MachineRecord, authorityHash, processIdentity, writeRunning } from '@flotilla/cluster';
import { readApiServers } from '@flotilla/api-client/daemon';
import { createFiles } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import type { MachineRequest } from '../../dist/set-up/request.js';
import { resumeMachine } from '../../dist/set-up/resume.js';
import { statusReport } from '../../dist/trust/objects.js';
import { serverRecord, workerRecord } from '../support/bench.ts';
import { createMemoryMachine } from '../support/memory-machine.ts';

async function createRunningMachine(t: Test, record: MachineRecord) {
  const machine = await createMemoryMachine(t, record);
  const { context, state, authority } = machine;
  const running = { pid: process.pid, identity: processIdentity(process.pid), ready: true, processes: [] };
  writeRunning(state.running, running as never);
  await create(machine.api, nodes, { metadata: { name: record.nodeName } });
  const starts: unknown[] = [];
  const service = {
    start: (options: unknown) => Promise.resolve(void starts.push(options)),
    problem: () => Promise.resolve(undefined),
  };
  const resume = (request: MachineRequest, changes = {}) =>
    resumeMachine(record, request, { ...context, service: service as never, config: undefined, ...changes });
  const join = (servers: readonly string[] = []): MachineRequest => ({
    type: 'join',
    join: { role: record.role, token: 'token', servers, caHash: authorityHash(authority) },
  });
  return { ...machine, starts, resume, join };
}

t.test("a repeated join saves the join string's servers, but a server leaves out the virtual address", async (t) => {
  const [virtual, other] = ['127.0.0.1:1', 'localhost:1'];
  for (const [record, saved] of [
    [workerRecord, [virtual, other]],
    [serverRecord, [other]],
  ] as const) {
    const settings = { ...record.settings, virtualAddress: '127.0.0.1' };
    const { resume, join, state, address, starts } = await createRunningMachine(t, { ...record, settings });
    await resume(join([virtual, other]));
    await resume(join([virtual, other]));
    t.strictSame(readApiServers(state.apiServers), [...saved, address]);
    t.strictSame(starts, [{ restart: true }, { restart: false }], 'only a new server causes a restart');
  }
});

t.test('a resumed machine is restarted whenever its config is added or removed', async (t) => {
  const { resume, starts } = await createRunningMachine(t, serverRecord);
  const given = { fields: {}, flags: [], warnings: [] };
  for (const config of [undefined, given, given, undefined]) await resume({ type: 'init' }, { config });
  t.strictSame(
    starts,
    [false, true, false, true].map((restart) => ({ restart })),
  );
});

t.test("a rejected worker enrolls again with its token, and a server with the administrator's key", async (t) => {
  for (const [record, expected] of [
    [workerRecord, 'token'],
    [serverRecord, 'admin'],
  ] as const) {
    const { resume, join, script, calls, context } = await createRunningMachine(t, record);
    script.intercept = ({ user }) => user === 'node' && Promise.reject(unauthorized());
    await resume(join());
    t.strictSame(context.said(), [`resuming ${record.role} one`]);
    t.equal(calls.find(({ method }) => method === 'POST')?.user, expected);
  }
});

t.test("only an init with --datastore-endpoint clears the published list of the store's members", async (t) => {
  const { resume, api } = await createRunningMachine(t, serverRecord);
  await create(api, configMaps, { metadata: statusReport, data: { members: 'old' } });
  const readReport = async () => (await api.resource(configMaps).get(statusReport)).data;
  await resume({ type: 'init' });
  t.strictSame(await readReport(), { members: 'old' });
  await resume({ type: 'init', datastore: { type: 'external', endpoints: [], tls: undefined } });
  t.strictSame(await readReport(), { members: '[]' });
});

t.test('a server whose member has lost its data says so, and an interruption fails the command', async (t) => {
  const { resume, state, context } = await createRunningMachine(t, serverRecord);
  rmSync(`${state.pki}/datastore.json`);
  createFiles(state.root, { 'founded/one': '' });
  await t.rejects(resume({ type: 'init' }, { signal: AbortSignal.abort(new Error('interrupted')) }), {
    message: 'interrupted',
  });
  t.match(context.said().join('\n'), /^resuming server one\nthe store's member has lost its data in \S+: if its .*$/);
});
