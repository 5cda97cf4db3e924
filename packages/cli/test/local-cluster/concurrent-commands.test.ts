/** Tests what commands do about a local cluster that another command is starting, has started or is stopping. */
import { failure, output } from '../support/flotilla.ts';
import { readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { systemClock } from '@flotilla/base';
import { shippedConfig } from '@flotilla/cluster';
import { override } from '@flotilla/base/test/support/bench';
import { findLockHolders, lockCluster, sharedClusterBase } from '@flotilla/local-cluster';
import t from 'tap';
import { addCluster, markUp } from '../support/clusters.ts';
import { emptyHome, home, write } from '../support/home.ts';

const { createProgram } = await import('../../dist/program.js');
const { digestConfig, toStartRequest } = await import('../../dist/local-cluster/request.js');
const { lockForStart, waitUntilStarted } = await import('../../dist/local-cluster/concurrent-commands.js');

t.afterEach(emptyHome);

const locking = { clock: systemClock, signal: new AbortController().signal };

/** Creates a context that records what a command shows while it waits, and that interrupts the wait at once. */
function createImpatientContext() {
  const [interrupt, shown] = [new AbortController(), [] as string[]];
  const show = (describe: () => string) => {
    shown.push(describe());
    interrupt.abort(new Error('interrupted'));
    return () => void shown.push('hidden');
  };
  return { shown, context: { env: {}, signal: interrupt.signal, waits: { show } } as never };
}

async function waitsForStart(line: string): Promise<boolean> {
  const { shown, context } = createImpatientContext();
  const program = await createProgram(context);
  for (const command of program.commands.flatMap((one) => [one, ...one.commands])) command.action(() => undefined);
  await program.parseAsync(line.split(' '), { from: 'user' }).catch((error: unknown) => {
    if (shown.length === 0) throw error;
  });
  return shown.length > 0;
}

void t.test('up, status and list do not wait for a start, but subcommands with those names do', async (t) => {
  t.teardown((await lockCluster(addCluster('a'), 'up', locking)).release);
  t.teardown((await lockCluster(addCluster('b'), 'destroy', locking)).release);
  t.teardown((await lockCluster(addCluster('c', `${home}/plain`), 'up', locking)).release);
  const waiting = ['down', 'compose up', 'volume list', `down --state-dir ${home}/plain`];
  for (const line of waiting) t.equal(await waitsForStart(line), true, line);
  const others = ['up', 'status', 'list', 'version', 'down --cluster b', `down --state-dir ${home}/bin/.flotilla`];
  for (const line of others) t.equal(await waitsForStart(line), false, line);
});

void t.test('only flotilla down stops waiting for a start that takes 30 s', async (t) => {
  t.teardown((await lockCluster(addCluster('a'), 'up', locking)).release);
  let [nowMs, stepMs] = [0, 29_999];
  override(t, systemClock, 'monotonicMs', () => (nowMs += stepMs));
  t.equal(await waitsForStart('down'), true);
  stepMs = 30_000;
  t.strictSame([await waitsForStart('down'), await waitsForStart('compose down')], [false, true]);
});

void t.test('an interrupted wait for a start names the starting process, and then hides its message', async (t) => {
  const [starting, other] = [addCluster('a'), addCluster('b')];
  t.teardown((await lockCluster(starting, 'up', locking)).release);
  const { shown, context } = createImpatientContext();
  await waitUntilStarted(other, context);
  await t.rejects(waitUntilStarted(starting, context), { message: 'interrupted' });
  t.match(shown, { length: 2, 0: `process ${process.pid}`, 1: 'hidden' });
});

void t.test('up releases its lock if it is interrupted while the cluster is still stopping', async (t) => {
  const state = markUp(addCluster('a'), { stopping: true });
  const { shown, context } = createImpatientContext();
  await t.rejects(lockForStart(state, context), { message: 'interrupted' });
  t.strictSame(shown.slice(-2), [`the cluster is still stopping (process ${process.pid})`, 'hidden']);
  t.strictSame(findLockHolders(dirname(state.root), 'a'), []);
});

void t.test('up --detach says which difference keeps it from reusing the running cluster', async (t) => {
  const state = markUp(addCluster('single', 'st'));
  const { start, config } = toStartRequest({ stateDir: 'st' }, 'st');
  write(state.lastStart, { ...start, configDigest: digestConfig(config) });
  const up = 'up --detach --state-dir st';
  const refusal = (obstacle: string) =>
    `cluster single is up already, but ${obstacle}: \`flotilla down --state-dir st --cluster single\` stops it`;
  t.equal(await output(up), 'Cluster single is up already.\n');
  const copy = write('copy.yaml', readFileSync(shippedConfig('single'), 'utf8'));
  for (const [flag, value] of Object.entries({ config: copy, registries: 'r', manifests: 'm', nodes: 1, members: 1 }))
    t.equal(await failure(`${up} --${flag} ${value}`), refusal(`it was not started with this --${flag}`));
  write(state.lastStart, start);
  t.equal(await failure(up), refusal('its config has changed since its start'));
  rmSync(state.lastStart);
  t.equal(await failure(up), refusal('it was not started with this --config'));
  markUp(state, { ready: false });
  t.equal(await failure(up), refusal('it is not ready'));
});

void t.test(
  "a project can't name its cluster `shared`, and only the shared cluster insists on the sandbox",
  async (t) => {
    const text = readFileSync(shippedConfig('single'), 'utf8').replace(/^runtime:.*/m, '');
    const runtime = (stateDir: string, flags = {}) =>
      toStartRequest({ stateDir, name: 'shared', ...flags }, stateDir).config.runtime;
    t.throws(() => runtime('.flotilla'), {
      code: 'INVALID_OPTIONS',
      message:
        'the name shared is reserved for the cluster that Compose projects share: choose another, or start that one with --name shared',
    });
    const config = write('process.yaml', `${text}\nruntime: process`);
    t.strictSame(
      [runtime(`${home}/plain`), runtime(sharedClusterBase()), runtime(sharedClusterBase(), { config })],
      ['auto', 'sandbox', 'process'],
    );
  },
);
