/** Tests what the supervisor and the commands conclude from the files in a machine's state directory. */
import { readFileSync, statSync } from 'node:fs';
import {
  type MachineRecord,
  type RunningCluster,
  processIdentity,
  writeMachineRecord,
  writeRunning,
} from '@flotilla/cluster';
import { createDirectory, createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { machinePids, requireRecord } from '../../dist/context.js';
import { readDatastore, saveDatastore } from '../../dist/datastore.js';
import { settleCniChoice } from '../../dist/supervisor/cni-choice.js';
import { describeLostData, hasNodeRun } from '../../dist/supervisor/read-spec.js';
import { awaitProcesses } from '../../dist/supervisor/readiness.js';
import { createContext, serverRecord } from '../support/bench.ts';

const external = { type: 'external', endpoints: ['https://etcd:2379'], tls: undefined } as const;

function createRunningMachine(t: Test, processes: readonly object[], files = {}) {
  const [context, { pid }] = [createContext(t, files), process];
  writeMachineRecord(context.state, serverRecord);
  writeRunning(context.state.running, { pid, identity: processIdentity(pid), processes } as RunningCluster);
  return context;
}

t.test('requireRecord says what to do about a state directory that is empty or a copy', async (t) => {
  const { state } = createContext(t, { origin: "another directory's identity" });
  t.equal(
    await describeFailure(() => requireRecord(state)),
    `NOT_A_MACHINE: this machine was not set up with \`init\` or \`join\`: ${state.root} has no machine.json. If it was set up with --state-dir, pass the same --state-dir again`,
  );
  writeMachineRecord(state, serverRecord);
  t.equal(
    (await describeFailure(() => requireRecord(state))).replaceAll(state.root, 'ROOT').replace(/'(ROOT\S+)'/, '$1'),
    "STATE_COPIED: ROOT is a copy of a machine's state, and two machines with one identity would damage their cluster: remove it, and use `flotilla join`. " +
      'If it was moved here and the original has not run since, `rm ROOT/origin` accepts it',
  );
});

t.test('a machine of an earlier version uses a CNI configuration only if a person has chosen that', async (t) => {
  const { state } = createContext(t);
  const [empty, foreign] = [createDirectory(t), createDirectory(t, { '87-podman.conflist': '{}' })];
  const settle = (fields: Partial<MachineRecord>, directory: string) => {
    writeMachineRecord(state, { ...serverRecord, ...fields });
    settleCniChoice(state, requireRecord(state), directory);
    return requireRecord(state).ignoresCni;
  };
  t.match(await describeFailure(() => settle({}, foreign)), /87-podman.conflist .* `flotilla init` with --cni-plugins/);
  t.equal(settle({}, empty), true);
  for (const ignoresCni of [true, false])
    for (const directory of [empty, foreign]) t.equal(settle({ ignoresCni }, directory), ignoresCni);
  t.equal(settle({ runtime: { type: 'containerd', endpoint: 'unix:///c' } }, empty), true);
});

t.test('machinePids lists the supervisor and those of its processes that run', async (t) => {
  t.strictSame(machinePids(createContext(t)), []);
  t.strictSame(machinePids(createRunningMachine(t, [{ pid: 7 }, {}, { pid: 8 }])), [process.pid, 7, 8]);
});

t.test('saveDatastore copies the TLS files that were given into a private directory', async (t) => {
  const source = createDirectory(t, { authority: 'A', certificate: 'C', key: 'K' });
  for (const given of [['authority'], ['authority', 'certificate', 'key']]) {
    const { state } = createContext(t);
    t.equal(readDatastore(state), undefined);
    const [caFile = '', certificateFile, keyFile] = given.map((name) => `${source}/${name}`);
    saveDatastore(state, { ...external, tls: { authority: caFile, certificate: certificateFile, key: keyFile } });
    const copies = ['ca.crt', 'client.crt', 'client.key'].map((name) => `${state.pki}/datastore/${name}`);
    const [authority, certificate, key] = copies.slice(0, given.length);
    t.strictSame(readDatastore(state), { ...external, tls: { authority, certificate, key } });
    for (const [i, name] of given.entries()) t.same(readFileSync(copies[i] ?? ''), readFileSync(`${source}/${name}`));
    t.equal(statSync(`${state.pki}/datastore`).mode & 0o777, 0o700);
  }
});

t.test('describeLostData explains the missing data of a founded member, unless etcd is external', async (t) => {
  const { state } = createContext(t);
  t.equal(describeLostData(state, serverRecord), undefined);
  createFiles(state.root, { 'founded/one': '' });
  t.strictSame(describeLostData(state, serverRecord), {
    cause: `the store's member has lost its data in ${state.store('one')}`,
    remedy:
      'if its disk is not mounted, mount it. If the other servers have a quorum, run `flotilla node remove one` on one of them ' +
      'and `flotilla leave --force` here, and join again. Otherwise run `flotilla recover` on a server that has its data or, ' +
      'if none has, `flotilla recover --snapshot FILE` with a file from `flotilla snapshot list`',
  });
  saveDatastore(state, external);
  t.strictSame([describeLostData(state, serverRecord), readDatastore(state)], [undefined, external]);
});

t.test("a node has run once the agent has written the node's kubeconfig", async (t) => {
  const states = [{}, { 'kubeconfigs/node': '' }].map((files) => createContext(t, files).state);
  t.strictSame(states.map(hasNodeRun), [false, true]);
});

t.test('awaitProcesses explains a failed service, an agent that is not launched, and a stuck process', async (t) => {
  const wait = (processes: readonly object[], log = '', problem?: string) => {
    const context = createRunningMachine(t, processes, { 'logs/agent.log': log });
    return describeFailure(awaitProcesses({ ...context, service: { problem: () => Promise.resolve(problem) } }));
  };
  const late = 'NOT_READY: gave up after 120 s without progress: the agent';
  t.equal(await wait([], '', 'the unit has failed'), 'COMPONENT_FAILED: the unit has failed');
  t.equal(await wait([]), `${late} has not started: it needs the API server and the node's certificate`);
  const log = [
    '{"level":"warn","msg":"no disk","reason":"full","error":"ENOSPC"}',
    '{"level":"warn","msg":"cut off","fields":{},"rea',
    'quoted: {"level":"error","msg":"other"}',
  ];
  const agent = { name: 'agent', component: 'agent', state: 'starting', restarts: 0 };
  t.equal(await wait([agent], log.join('\n')), `${late} is not ready: no disk: full`);
});
