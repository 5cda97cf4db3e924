/**
 * Runs one component on an API server in memory, gives it some objects, and measures the CPU time that it spends on them. Starting a
 * component is not measured, but costs more than most runs, so a component serves several runs. Its objects are reset in between.
 */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { type Kind, type KubeObject, builtinKinds, forbidden } from '@flotilla/api';
import { type ApiClient, type MemoryServer, createMemoryServer, keyOf } from '@flotilla/api-client';
import { type ManualClock, createManualClock, seededRandomness } from '@flotilla/base';
import { admitObject } from '../grow-object.ts';
import { type GrowthOptions, findExcessGrowth, processCpuMs } from '../measure.ts';
import { customKindsOfAddons } from './addon-kinds.ts';
import { type Sent, createNeighbors } from './neighbors.ts';

export interface Bench {
  readonly server: MemoryServer;
  readonly client: ApiClient;
  readonly clock: ManualClock;
  /** Stores an object as it is, or deletes it. */
  put(object: KubeObject, options?: { readonly isDeleted: boolean }): void;
  /** The objects of a kind that are stored now. */
  list<T extends KubeObject>(kind: Kind<T>): readonly T[];
}

export interface RunningConsumer {
  /** Rejects if the component crashes. */
  readonly stopped: Promise<void>;
  close(): Promise<void>;
  /** Sends the component the requests that it serves, if it serves any. */
  request?(count: number): Promise<void>;
  /** Whether the component has done its usual work on the neighbors. */
  works(): boolean | Promise<boolean>;
}

export interface Consumer {
  readonly name: string;
  /** Whether the component consumes pods before they have a node. Default: pods that run on the node. */
  readonly takesPendingPods?: boolean;
  /** Kinds that the component reads without listing or watching them. */
  readonly alsoReads?: readonly Kind[];
  start(bench: Bench): Promise<RunningConsumer>;
}

export interface Scenario {
  /** Created together. They are then changed, and deleted. */
  readonly objects: readonly KubeObject[];

  /** How many requests a component that serves any gets. Default: 1. */
  readonly requests?: number;
  /** How long the objects stay before they are changed, in milliseconds. Default: 100. */
  readonly stayMs?: number;
}

const allKinds = [...builtinKinds.kinds, ...customKindsOfAddons];
const resourceNames = [...new Set(allKinds.map(resourceName))];
/** Like a tenant's quota: a component may create this many objects of each resource. */
const quotaCount = 5;

export function findKind({ apiVersion, kind }: Sent): Kind {
  const found = allKinds.find((one) => one.apiVersion === apiVersion && one.kind === kind);
  if (!found) throw new Error(`there is no kind ${apiVersion} ${kind}`);
  return found;
}

/** Returns the object as the API server would store it. @throws Error if the server would reject it */
export function accepted(sent: Sent): KubeObject {
  const { object, errors } = admitObject(findKind(sent), sent as KubeObject);
  if (errors.length > 0) throw new Error(`${sent.kind} ${sent.metadata.name} is invalid: ${errors[0]?.slice(0, 300)}`);
  return withUid(object);
}

/** The uid follows from kind and name, so that objects can refer to each other. */
export function withUid(object: KubeObject): KubeObject {
  return { ...object, metadata: { ...object.metadata, uid: `${object.kind}-${object.metadata.name}` } };
}

/** Resolves when no callback and no file operation is pending. */
async function settle(): Promise<void> {
  const isBusy = (): boolean =>
    process.getActiveResourcesInfo().some((name) => /^(?:Immediate|FSReq|CloseReq)/u.test(name));
  do await yieldTurn();
  while (isBusy());
}

let neighbors: Promise<string> | undefined;

interface WatchedBench extends Bench {
  /** The resources that were watched so far, such as `apps/deployments`. */
  readonly watched: ReadonlySet<string>;
  /** Returns a function that restores the objects that are stored now, and resets the quota. */
  snapshot(): () => void;
}

async function createBench(): Promise<WatchedBench> {
  const clock = createManualClock(undefined, settle);
  const server = createMemoryServer({
    clock,
    randomness: seededRandomness(1),
    keepsManagers: false,
    customKinds: customKindsOfAddons,
  });
  const created = new Map<string, number>();
  const watched = new Set<string>();
  server.intercept = ({ verb, ref: { group, resource, subresource } }) => {
    if (verb === 'watch') watched.add(`${group}/${resource}`);
    if (verb !== 'create' || subresource !== undefined || resource === 'events') return;
    created.set(resource, (created.get(resource) ?? 0) + 1);
    if ((created.get(resource) ?? 0) > quotaCount) throw forbidden({ group, resource }, '', 'exceeded quota');
  };
  const stored = (): ReadonlySet<KubeObject> => new Set(resourceNames.flatMap((name) => server.history.list(name)));
  const bench: WatchedBench = {
    watched,
    snapshot() {
      const wanted = [...stored()];
      return () => {
        const present = stored();
        const uids = new Set(wanted.map(({ metadata }) => metadata.uid));
        for (const object of present) if (!uids.has(object.metadata.uid)) bench.put(object, { isDeleted: true });
        for (const [index, object] of wanted.entries()) {
          if (!present.has(object))
            wanted[index] = server.history.put(resourceName(findKind(object)), keyOf(object), object) ?? object;
        }
        server.history.compact();
        created.clear();
      };
    },
    server,
    client: server.client(),
    clock,
    put(object, { isDeleted } = { isDeleted: false }) {
      const kind = findKind(object);
      server.history.put(resourceName(kind), keyOf(object), isDeleted ? undefined : kind.toStored(object));
    },
    list: <T extends KubeObject>(kind: Kind<T>) =>
      server.history.list(resourceName(kind)).map((object) => kind.fromStored(object as T)),
  };
  neighbors ??= createNeighbors().then((all) => JSON.stringify(all.map(accepted)));
  for (const object of JSON.parse(await neighbors) as KubeObject[]) bench.put(object);
  return bench;
}

function resourceName({ resource }: Kind): string {
  return `${resource.group}/${resource.plural}`;
}

interface Session {
  readonly bench: WatchedBench;
  readonly running: RunningConsumer;
  readonly restore: () => void;
  /** Rejects with the error of the component if that crashes first. */
  unlessCrashed<T>(work: Promise<T>): Promise<T>;
}

async function startSession(consumer: Consumer): Promise<Session> {
  const bench = await createBench();
  const running = await consumer.start(bench);
  const crash = running.stopped.then(() => new Promise<never>(() => undefined));
  const unlessCrashed = <T>(work: Promise<T>): Promise<T> => Promise.race([work, crash]);
  await unlessCrashed(bench.clock.advance(100));
  return { bench, running, restore: bench.snapshot(), unlessCrashed };
}

async function withNewSession<T>(consumer: Consumer, use: (session: Session) => Promise<T>): Promise<T> {
  const session = await startSession(consumer);
  try {
    return await session.unlessCrashed(use(session));
  } finally {
    await session.running.close();
  }
}

const sessions = new Map<Consumer, Session>();
/** No kubelet renews the node's Lease, so the controllers would find the node dead a little later. */
const sessionMaxMs = 8000;

async function withSharedSession<T>(consumer: Consumer, use: (session: Session) => Promise<T>): Promise<T> {
  const session = sessions.get(consumer) ?? (await startSession(consumer));
  const { bench, running } = session;
  sessions.delete(consumer);
  try {
    const result = await session.unlessCrashed(use(session));
    session.restore();
    await session.unlessCrashed(bench.clock.advance(10));
    if (bench.clock.monotonicMs() < sessionMaxMs) sessions.set(consumer, session);
    return result;
  } finally {
    if (!sessions.has(consumer)) await running.close();
  }
}

/** Stops the components that `findExcessWork` has left running. */
export async function stopConsumers(): Promise<void> {
  for (const { running } of sessions.values()) await running.close();
  sessions.clear();
}

/** Starts the component, and returns whether it works, and the kinds that it has asked the API server to watch. */
export function probeConsumer(
  consumer: Consumer,
): Promise<{ readonly works: boolean; readonly kinds: readonly Kind[] }> {
  return withNewSession(consumer, async ({ bench, running }) => {
    await bench.clock.advance(20_000);
    const kinds = [...bench.watched]
      .sort()
      .flatMap((name) => allKinds.find((kind) => resourceName(kind) === name) ?? []);
    return { works: await running.works(), kinds: [...new Set([...kinds, ...(consumer.alsoReads ?? [])])] };
  });
}

/** Lets the component work on a scenario, and then looks at the outcome, before the objects are changed or deleted. */
export function observe<T>(consumer: Consumer, scenario: Scenario, look: (bench: Bench) => T | Promise<T>): Promise<T> {
  return withNewSession(consumer, async ({ bench }) => {
    for (const object of scenario.objects) bench.put(object);
    await bench.clock.advance(scenario.stayMs ?? 100);
    return await look(bench);
  });
}

/** @returns the CPU time in milliseconds that the component needs for the whole life of the objects */
function runScenario(consumer: Consumer, text: string): Promise<number> {
  // Each version is parsed anew, as it would be after a watch event.
  const { objects, requests = 1, stayMs = 100 } = JSON.parse(text) as Scenario;
  const changed = (JSON.parse(text) as Scenario).objects.map((object) => {
    const { labels, generation = 0 } = object.metadata;
    return {
      ...object,
      metadata: { ...object.metadata, generation: generation + 1, labels: { ...labels, changed: '' } },
    };
  });
  return withSharedSession(consumer, async ({ bench, running }) => {
    const startMs = processCpuMs();
    for (const object of objects) bench.put(object);
    await bench.clock.advance(stayMs);
    await running.request?.(requests);
    for (const object of changed) bench.put(object);
    await bench.clock.advance(30);
    for (const object of objects) bench.put(object, { isDeleted: true });
    await bench.clock.advance(30);
    return processCpuMs() - startMs;
  });
}

/** Like `findExcessGrowth`, for what a component does with the scenario of each size. */
export function findExcessWork(
  consumer: Consumer,
  scenarioAt: (size: number) => Scenario,
  sizes: Pick<GrowthOptions, 'size' | 'maxSize'>,
): Promise<string | undefined> {
  let spentMs = 0;
  return findExcessGrowth({
    ...sizes,
    cpuMs: () => spentMs,
    prepare(size) {
      const text = JSON.stringify(scenarioAt(size));
      return async () => {
        const ms = await runScenario(consumer, text);
        spentMs += ms;
      };
    },
  });
}
