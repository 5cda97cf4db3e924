/** Provides a Compose session without a cluster, in which the test sets each state of the project by hand. */
import './home.ts';
import { EventEmitter, once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { type Pod, serviceLabel } from '@flotilla/api';
import type { FollowedState, Goal, ServiceState } from '@flotilla/compose/project';
import type { Session } from '@flotilla/compose/commands/session/session';
import { container } from './compose.ts';

export const running = { phase: 'Running', ...container({ running: {} }) };
export const exited = (exitCode: number) => ({
  phase: exitCode === 0 ? 'Succeeded' : 'Failed',
  ...container({ terminated: { exitCode } }),
});

/**
 * Returns a service whose controller has accepted its spec.
 * @param pods the statuses of its pods, which are named `NAME-1`, `NAME-2` and so on
 */
export function service(name: string, phase: string, pods: (object | undefined)[] = [], spec = {}, status = {}) {
  return {
    object: {
      metadata: { name, uid: name, generation: 1 },
      spec: { task: { image: `${name}:1` }, ...spec },
      status: { phase, observedGeneration: 1, acceptedGeneration: 1, ...status },
    },
    pods: pods.map((status, index) => ({
      metadata: { name: `${name}-${index + 1}`, uid: `${name}-${index + 1}`, labels: { [serviceLabel]: name } },
      spec: { nodeName: 'n', containers: [{ name: 'app', image: `${name}:1` }] },
      status,
    })),
  } as unknown as ServiceState;
}

export const toState = (...services: readonly ServiceState[]) =>
  new Map(services.map((one) => [one.object.metadata.name, one]));

export const goalsFor = (...names: readonly string[]): ReadonlyMap<string, Goal> =>
  new Map(names.map((name) => [name, { written: service(name, '').object, until: 'started' }]));

/** Returns a session whose project has the given services at first, and which prints into `lines`. */
export function scriptSession(initial: readonly ServiceState[], overrides: object = {}) {
  let services = initial;
  const changes = new EventEmitter();
  const lines: string[] = [];
  const waits = new Set<() => string>();
  const followed: FollowedState = {
    current: () => toState(...services),
    hasPods: () => false,
    onPodDeleted(listener) {
      changes.on('podDeleted', listener);
      return () => void changes.off('podDeleted', listener);
    },
    async until(check) {
      while (!check(followed.current())) await once(changes, 'change');
    },
  };
  const list = (kind: string): readonly object[] =>
    kind === 'Pod' ? services.flatMap(({ pods }) => pods) : services.map(({ object }) => object);
  const session = {
    project: { name: 'shop', services: {}, files: [] },
    services: [],
    projectFlags: {},
    signal: new AbortController().signal,
    api: { resource: ({ kind }: { kind: string }) => ({ list: async () => ({ items: list(kind) }) }) },
    group: { run: (_: string, task: () => Promise<void>) => void task() },
    waits: {
      isBusy: () => false,
      show(describe: () => string) {
        waits.add(describe);
        return () => waits.delete(describe);
      },
    },
    print: (line: string) => void lines.push(line),
    report: (line: string) => void lines.push(line),
    ...overrides,
  } as unknown as Session;
  return {
    session,
    followed,
    lines,
    /** Returns what the command says that it is waiting for. */
    listWaits: () => [...waits].map((describe) => describe()),
    deletePod: (pod: Pod | undefined) => void changes.emit('podDeleted', pod),
    /** Replaces the project's state, and lets the command react. */
    async update(...next: readonly ServiceState[]): Promise<void> {
      services = next;
      changes.emit('change');
      await setImmediate();
    },
  };
}
