/** Runs life cycles on one node, many at a time. Each action waits until the pod has settled after the previous one. */
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isFinished, pods } from '@flotilla/api';
import { type ApiClient, evictPod, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import {
  type Action,
  type LifeCycle,
  actorImage,
  endlessSeconds,
  memoryResources,
  roleOf,
  toPodSpec,
} from './life-cycle.ts';
import type { TestNode, Testbed } from './nodes.ts';
import { settle } from './settle.ts';
import type { Snapshot } from './view.ts';

/** The settled pod after its creation, and after each action. */
export type Trace = readonly Snapshot[];

export interface Play {
  readonly lifeCycle: LifeCycle;
  readonly quietSeconds: number;
  /** If this returns false for the snapshot of a step, the kubelet gets more time. */
  readonly isExpected?: (snapshot: Snapshot, step: number) => boolean;
  readonly onEnd: (trace: Trace) => void;
}

const concurrency = 30;
const startIntervalMs = 500;

/** Runs `meanwhile` while the kubelet is down. */
type Restart = (meanwhile: () => Promise<unknown>) => Promise<void>;

/** A restart of the kubelet affects all pods, so it waits until every running life cycle has asked for it. */
export async function playAll(testbed: Testbed, node: TestNode, plays: readonly Play[]): Promise<void> {
  const rank = ({ lifeCycle }: Play): number => Number(lifeCycle.actions.some((one) => one.restartsKubelet));
  const queue = plays.toSorted((a, b) => rank(a) - rank(b));
  const waiting: { meanwhile: () => Promise<unknown>; resume: (restarted: Promise<void>) => void }[] = [];
  let workers = Math.min(concurrency, queue.length);
  const restartIfAllWait = (): void => {
    if (workers === 0 || waiting.length < workers) return;
    const all = waiting.splice(0);
    const restarted = node.restartKubelet(() => Promise.all(all.map(({ meanwhile }) => meanwhile())));
    for (const { resume } of all) resume(restarted);
  };
  const restart: Restart = (meanwhile) =>
    new Promise((resume) => {
      waiting.push({ meanwhile, resume });
      restartIfAllWait();
    });
  const work = async (_: unknown, index: number): Promise<void> => {
    await sleep(index * startIntervalMs);
    for (let next = queue.shift(); next; next = queue.shift()) next.onEnd(await play(next, { testbed, node, restart }));
    workers--;
    restartIfAllWait();
  };
  await Promise.all(Array.from({ length: workers }, work));
}

interface Stage {
  readonly api: ApiClient;
  readonly pod: { readonly namespace: string; readonly name: string };
  /** Returns the path of a file in the directory that the pod shares with the test. */
  readonly file: (name: string) => string;
}

async function play(
  { lifeCycle, quietSeconds, isExpected = () => true }: Play,
  { testbed, node, restart }: { testbed: Testbed; node: TestNode; restart: Restart },
): Promise<Trace> {
  const { api } = testbed;
  const pod = { namespace: 'default', name: randomUUID() };
  const directory = `/run/life-cycles/${pod.name}`;
  const file = (name: string): string => node.host.path(join(directory, name));
  mkdirSync(file('.'), { recursive: true });
  writeFileSync(file('journal'), '');
  for (const { name, failing } of lifeCycle.actors) if (failing) writeFileSync(file(`${name}.${failing}`), '');
  // The finalizer keeps the last status of a deleted pod readable.
  const metadata = { ...pod, finalizers: ['example.com/test'] };
  const spec = { ...toPodSpec(lifeCycle, directory), nodeName: node.name };
  const created = await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  const read = (): Snapshot => ({
    pod: testbed.cachedPod(pod.name) ?? created,
    journal: readFileSync(file('journal'), 'utf8').split('\n').slice(0, -1),
    files: readdirSync(file('.')),
  });
  const trace: Snapshot[] = [];
  const record = async (seconds: number): Promise<void> => {
    const hasDiverged = !trace.every(isExpected);
    trace.push(
      await settle(read, { quietSeconds: seconds, isExpected: (one) => hasDiverged || isExpected(one, trace.length) }),
    );
  };
  await record(quietSeconds);
  for (const action of lifeCycle.actions) {
    if (isFinished(read().pod)) break;
    const perform = (): Promise<unknown> => act(action, { api, pod, file });
    // The pause lets the containers react before the kubelet is back.
    await (action.restartsKubelet ? restart(() => perform().then(() => sleep(2000))) : perform());
    const { generation = 0 } = (await api.resource(pods).get(pod)).metadata;
    await until('the cache has the action', () => (read().pod.metadata.generation ?? 0) >= generation);
    await record(action.restartsKubelet ? 2 * quietSeconds : quietSeconds);
  }
  writeFileSync(file('release'), '');
  await api
    .resource(pods)
    .patch(pod, { type: 'application/merge-patch+json', body: { metadata: { finalizers: null } } });
  await unlessNotFound(api.resource(pods).delete(pod));
  return trace;
}

async function act(action: Action, { api, pod, file }: Stage): Promise<unknown> {
  const patch = (spec: object, options = {}) =>
    api.resource(pods).patch(pod, { type: 'application/strategic-merge-patch+json', body: { spec } }, options);
  const inContainer = (name: string, fields: object) => ({
    [roleOf(name) === 'main' ? 'containers' : 'initContainers']: [{ name, ...fields }],
  });
  switch (action.type) {
    case 'exit':
      return writeFileSync(file(`${action.container}.exit`), String(action.code));
    case 'failLiveness':
      return writeFileSync(file(`${action.container}.liveness`), '');
    case 'toggleReadiness': {
      const path = file(`${action.container}.readiness`);
      return existsSync(path) ? rmSync(path) : writeFileSync(path, '');
    }
    case 'release':
      return writeFileSync(file('release'), '');
    case 'changeImage':
      return await patch(inContainer(action.container, { image: actorImage(action.tag) }));
    case 'resize':
      return await patch(inContainer(action.container, { resources: memoryResources(action.memory) }), {
        subresource: 'resize',
      });
    case 'passDeadline':
      return await patch({ activeDeadlineSeconds: 1 });
    case 'evict':
      return await evictPod(api, pod, {});
    case 'delete':
      return await api.resource(pods).delete(pod);
    case 'deleteSlowly':
      return await api.resource(pods).delete(pod, { gracePeriodSeconds: endlessSeconds });
  }
}
