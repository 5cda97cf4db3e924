/** Reduces a pod and its containers' journal to the facts that must be the same under every kubelet. */
import { type Pod, isFinished } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import { roleOf } from './life-cycle.ts';

export interface Snapshot {
  readonly pod: Pod;
  /** The events that the containers have observed, in order, such as `main0 SIGTERM`. */
  readonly journal: readonly string[];
  /** The names of the files that direct the containers. */
  readonly files?: readonly string[];
}

/** Maps a path, such as `containerStatuses[main0].ready`, to its value. */
export type View = Readonly<Record<string, string>>;

/** Matches the paths of times, IDs and addresses, of which only the presence is compared. */
const arbitrary = /(Time|At|ID|IP|\.ip)$/;

export function toView(snapshot: Snapshot): View {
  const { status = {}, metadata } = snapshot.pod;
  const fields = {
    ...status,
    isRemoved: metadata.deletionGracePeriodSeconds === 0,
    observed: listObservations(snapshot),
  };
  const all = new Map(Object.entries(fields).flatMap(([key, value]) => flatten(key, value)));
  // The real kubelet loses these fields whenever its garbage collection happens to remove a container or a sandbox.
  const isCollected = (path: string): boolean =>
    (path.startsWith('podIP') && isFinished(snapshot.pod)) ||
    /^initContainerStatuses.*\.lastState\./.test(path) ||
    (path.includes('.lastState.') && all.has(path.replace(/lastState.*/, 'state.terminated.exitCode')));
  // containerd reports a container's user only from version 2 on.
  return Object.fromEntries([...all].filter(([path]) => !isCollected(path) && !path.includes('.user.')));
}

function flatten(path: string, value: unknown): readonly (readonly [string, string])[] {
  if (value === undefined || value === null || value === '') return [];
  if (Array.isArray(value)) {
    const items = value as readonly { name?: string; type?: string }[];
    return items.flatMap(({ name, type, ...rest }, index) => flatten(`${path}[${name ?? type ?? index}]`, rest));
  }
  if (isRecord(value)) return Object.entries(value).flatMap(([key, inner]) => flatten(`${path}.${key}`, inner));
  return [[path, arbitrary.test(path) ? 'set' : JSON.stringify(value)]];
}

export function eventsOf(journal: readonly string[], container: string): readonly string[] {
  return journal.filter((line) => line.startsWith(`${container} `)).map((line) => line.slice(container.length + 1));
}

/**
 * Returns each container's state and events, and their order relative to other containers wherever Kubernetes defines one: a
 * container starts after earlier init containers and postStart hooks, and a sidecar stops after later containers.
 */
function listObservations({ pod: { spec, status }, journal }: Snapshot): readonly object[] {
  const statuses = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  const names = [...(spec.initContainers ?? []), ...spec.containers].map(({ name }) => name);
  return names.map((name, index) => {
    const beforeStart = journal.slice(0, journal.indexOf(`${name} start`) + 1);
    const beforeStop = journal.slice(0, journal.lastIndexOf(`${name} SIGTERM`) + 1);
    const hasPrepared = (other: string) =>
      beforeStart.includes(`${other} ${roleOf(other) === 'init' ? 'exit' : 'postStart'}`);
    const hasExited = (other: string) => roleOf(other) !== 'init' && eventsOf(beforeStop, other).at(-1) === 'exit';
    return {
      name,
      state: Object.keys(statuses.find((one) => one.name === name)?.state ?? {}).join(),
      events: eventsOf(journal, name).join(' '),
      startedAfter: names.slice(0, index).filter(hasPrepared).join(' '),
      ...(roleOf(name) === 'sidecar' && {
        stoppedAfter: names
          .slice(index + 1)
          .filter(hasExited)
          .join(' '),
      }),
    };
  });
}

export interface Difference {
  readonly path: string;
  /** The difference in the form that the patterns of test/differential/accepted.md match. */
  readonly difference: string;
}

/** Returns the fields on which all runs of the real kubelet agree, and Flotilla's kubelet differs. */
export function findDifferences(real: readonly View[], flotilla: View): readonly Difference[] {
  const [first = {}] = real;
  return Object.keys({ ...first, ...flotilla })
    .filter((path) => first[path] !== flotilla[path] && real.every((other) => other[path] === first[path]))
    .map((path) => ({
      path,
      difference: `${path}: Kubernetes ${first[path] ?? 'absent'}, Flotilla ${flotilla[path] ?? 'absent'}`,
    }));
}
