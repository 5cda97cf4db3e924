/**
 * A test bench that runs one component against an in-memory API server, creates objects, and measures the CPU time that
 * the component spends on them. Starting a component is not measured but takes longer than most runs, so one instance
 * is reused for several runs, and the stored objects are reset in between.
 */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { type Kind, type KubeObject, builtinKinds, forbidden } from '@flotilla/api';
import { type ApiClient, type MemoryServer, createMemoryServer, keyOf } from '@flotilla/api-client';
import { type ManualClock, createManualClock, seededRandomness } from '@flotilla/base';
import { collectGarbage } from '@flotilla/base/test/support/retained-bytes';
import { admitObject } from '../grow-object.ts';
import { type GrowthOptions, findExcessGrowth, processCpuMs } from '../measure.ts';
import { customKindsOfAddons } from './addon-kinds.ts';
import { type Sent, createNeighbors } from './neighbors.ts';

export interface Bench {
  readonly server: MemoryServer;
  readonly client: ApiClient;
  readonly clock: ManualClock;
  /** Writes an object directly to storage without validation, or deletes it if `isDeleted` is set. */
  put(object: KubeObject, options?: { readonly isDeleted: boolean }): void;
  /** Returns the currently stored objects of a kind. */
  list<T extends KubeObject>(kind: Kind<T>): readonly T[];
}

export interface RunningConsumer {
  /** Rejects if the component crashes. */
  readonly stopped: Promise<void>;
  close(): Promise<void>;
  /**
   * Sends `count` client requests, such as DNS queries, to the component. Only components that serve requests implement
   * this.
   */
  request?(count: number): Promise<void>;
  /**
   * Returns true if the component has done its usual work on the small objects from `neighbors.ts`, which shows that it
   * is wired up correctly.
   */
  works(): boolean | Promise<boolean>;
}

export interface Consumer {
  readonly name: string;
  /**
   * Whether the component works on pods that are not yet scheduled, as the scheduler does. By default it is given pods
   * that run on the node.
   */
  readonly takesPendingPods?: boolean;
  /** Kinds that the component reads without listing or watching them. */
  readonly alsoReads?: readonly Kind[];
  start(bench: Bench): Promise<RunningConsumer>;
}

export interface Scenario {
  /** The objects of the scenario. The bench creates them together, then changes them, and finally deletes them. */
  readonly objects: readonly KubeObject[];

  /** The number of client requests to send to a component that serves requests. Default: 1. */
  readonly requests?: number;
  /** The simulated milliseconds between creating the objects and changing them. Default: 100. */
  readonly stayMs?: number;
}

const allKinds = [...builtinKinds.kinds, ...customKindsOfAddons];
const resourceNames = [...new Set(allKinds.map(resourceName))];
/**
 * The number of objects of each resource that a component may create before the bench rejects further ones. This
 * imitates a tenant's ResourceQuota.
 */
const quotaCount = 5;

export function findKind({ apiVersion, kind }: Sent): Kind {
  const found = allKinds.find((one) => one.apiVersion === apiVersion && one.kind === kind);
  if (!found) throw new Error(`there is no kind ${apiVersion} ${kind}`);
  return found;
}

/**
 * Returns the object as the API server would store it.
 * @throws Error if the API server would reject the object
 */
export function accepted(sent: Sent): KubeObject {
  const { object, errors } = admitObject(findKind(sent), sent as KubeObject);
  if (errors.length > 0) throw new Error(`${sent.kind} ${sent.metadata.name} is invalid: ${errors[0]?.slice(0, 300)}`);
  return withUid(object);
}

/** Returns a copy of `object` whose UID is `KIND-NAME`. The predictable UID lets test objects refer to each other. */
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
  /** The resources that the component has watched so far, such as `apps/deployments`. */
  readonly watched: ReadonlySet<string>;
  /**
   * Records the currently stored objects. Returns a function that restores them, and resets the quota on the number of
   * objects that the component may create.
   */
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
  /** Awaits `work`, but rejects with the component's error if the component crashes first. */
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
/**
 * A running component is reused for further scenarios until this many simulated milliseconds have passed. No kubelet
 * renews the node's Lease, so soon after this the controllers would mark the node as dead.
 */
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

/** Starts a component, and returns whether it does its usual work and which kinds it watches or reads. */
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

/**
 * Creates a scenario's objects, lets the component under test work on them, and returns the result of `look`, which
 * inspects the test environment. The objects are not changed or deleted.
 */
export function observe<T>(consumer: Consumer, scenario: Scenario, look: (bench: Bench) => T | Promise<T>): Promise<T> {
  return withNewSession(consumer, async ({ bench }) => {
    for (const object of scenario.objects) bench.put(object);
    await bench.clock.advance(scenario.stayMs ?? 100);
    return await look(bench);
  });
}

/**
 * Runs a scenario, given as JSON, on a component.
 * @returns the CPU time in milliseconds that the component spent while the objects were created, changed and deleted
 */
function runScenario(consumer: Consumer, text: string): Promise<number> {
  // Parse the objects separately for each version, so that the versions share no memory, as after a real watch event.
  const { objects, requests = 1, stayMs = 100 } = JSON.parse(text) as Scenario;
  const changed = (JSON.parse(text) as Scenario).objects.map((object) => {
    const { labels, generation = 0 } = object.metadata;
    return {
      ...object,
      metadata: { ...object.metadata, generation: generation + 1, labels: { ...labels, changed: '' } },
    };
  });
  return withSharedSession(consumer, async ({ bench, running }) => {
    // Two minor garbage collections move the parsed objects to the old generation. Otherwise the time that the garbage
    // collector needs to move them could be attributed to the component.
    collectGarbage({ type: 'minor' });
    collectGarbage({ type: 'minor' });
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

/**
 * Checks with `findExcessGrowth` that a component's CPU time grows about linearly with the size of a scenario. Returns
 * a description of the excess, or undefined if there is none.
 */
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
