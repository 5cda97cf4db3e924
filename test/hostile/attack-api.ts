/**
 * Attacks an API server with forged requests, and judges each answer: a 4xx comes with a Status, none is a 5xx, and none costs more than a plain
 * request does that is larger than all of them. Costs are compared in processor time, the dearest ones again, so that a busy machine is no fault.
 */
import { type Kind, kinds } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { acceptedObjects } from './accepted-objects.ts';
import { type Answered, call, send } from './api-calls.ts';
import { type ApiVictim, startApiVictim } from './target-api-server.ts';
import { type ForgedCall, forgeCall } from './forge-calls.ts';
import { acceptedObject, pick } from './forge-objects.ts';
import {
  type ForgedRequest,
  encodeMessage,
  collectionPath,
  forgeRead,
  forgeWrite,
  seedName,
} from './forge-requests.ts';
import type { Teardown } from './target-member.ts';

export interface Attack {
  readonly seed: number;
  /** The numbers of forged requests: `writes` and `reads` over REST, `calls` over gRPC. */
  readonly writes: number;
  readonly reads: number;
  readonly calls: number;
  /** Characters or items of what is long in a forged request; four times as many are the most bytes that it has. */
  readonly size: number;
}

/** Copies of a JSON patch may add 3 MiB to an object, as in Kubernetes, however short the patch: they cost as much as this. */
const plainMinBytes = 128 * 1024;
/** How much dearer than the plain request a forged one may be. */
const dearest = 4;
const jsonType = 'application/json';

interface Shot {
  /** For whom reads of a fault. */
  readonly what: string;
  act(): Promise<Answered>;
}

/** Requests that are sent at a time. */
const volley = 10;

/** Everything that was wrong, each fault once; empty when all is well. */
export async function attack(t: Teardown, { seed, writes, reads, calls, size }: Attack): Promise<readonly string[]> {
  const victim = await startApiVictim(t);
  const randomness = seededRandomness(seed);
  const random = (): number => randomness.next();
  const stored = kinds.filter(({ apiVersion, kind }) => Object.hasOwn(acceptedObjects, `${apiVersion} ${kind}`));
  for (const kind of stored) await store(victim, kind);

  const request = (forged: ForgedRequest): Shot => ({ what: requestText(forged), act: () => send(victim, forged) });
  const shots: readonly [number, () => Shot][] = [
    [writes, () => request(forgeWrite(random, pick(random, kinds), size))],
    [reads, () => request(forgeRead(random, kinds))],
    [calls, () => callShot(victim, forgeCall(random, kinds, size))],
  ];
  const judge = await createJudge(victim, Math.max(4 * size, plainMinBytes));
  const faults = new Map<string, string>();
  for (const [count, shoot] of shots) {
    for (let left = count; left > 0; left -= volley) {
      const found = await judge(Array.from({ length: Math.min(left, volley) }, shoot));
      for (const { fault, what } of found) faults.set(fault.slice(0, 100), `${fault}\n${what}`);
    }
  }
  return [...faults.values(), ...victim.problems()];
}

function callShot(victim: ApiVictim, forged: ForgedCall): Shot {
  const what = `${forged.path} ${Buffer.from(forged.message).toString('latin1').slice(0, 300)}`;
  return { what, act: () => call(victim, forged) };
}

interface Fault {
  readonly fault: string;
  readonly what: string;
}

/** @returns what judges requests that are sent at a time; only those that together are dear are looked at one by one. */
async function createJudge(
  victim: ApiVictim,
  plainBytes: number,
): Promise<(shots: readonly Shot[]) => Promise<Fault[]>> {
  const workOf = async (act: () => Promise<unknown>): Promise<number> => {
    const before = victim.workedMs();
    await act();
    return victim.workedMs() - before;
  };
  const cost = async (act: () => Promise<unknown>): Promise<number> => {
    const costs: number[] = [];
    for (let time = 0; time < 3; time++) costs.push(await workOf(act));
    return Math.min(...costs);
  };
  const plain = plainRequest(plainBytes);
  const plainCost = (): Promise<number> => cost(() => send(victim, plain));
  let plainMs = await plainCost();

  const costFault = async ({ act, what }: Shot): Promise<string | undefined> => {
    // The copies of a small JSON patch may come to 3 MB: that is Kubernetes' own limit.
    const times = what.includes('json-patch+json') ? 3 * dearest : dearest;
    if ((await workOf(act)) < times * plainMs) return undefined;
    plainMs = await plainCost();
    const ms = await cost(act);
    if (ms < times * plainMs) return undefined;
    return `it cost ${ms.toFixed(0)} ms, a plain request of ${plain.body.length} bytes ${plainMs.toFixed(0)} ms`;
  };

  return async (shots) => {
    const faults: Fault[] = [];
    const workedMs = await workOf(async () => {
      const answers = await Promise.all(shots.map(async ({ what, act }) => ({ what, ...(await act()) })));
      for (const { fault, what } of answers) if (fault !== undefined) faults.push({ fault, what });
    });
    if (workedMs < dearest * plainMs) return faults;
    for (const shot of shots) {
      const fault = await costFault(shot);
      if (fault !== undefined) faults.push({ fault, what: shot.what });
    }
    return faults;
  };
}

/** A config map of many short entries. */
function plainRequest(bytes: number): ForgedRequest {
  const data = Object.fromEntries(Array.from({ length: bytes / 20 }, (_, index) => [`key${index}`, `value${index}`]));
  return {
    method: 'POST',
    path: '/api/v1/namespaces/default/configmaps?dryRun=All',
    headers: { 'content-type': jsonType },
    body: encodeMessage(jsonType, { metadata: { name: 'plain' }, data }),
  };
}

/** Something that patches and updates find. */
async function store(victim: ApiVictim, kind: Kind): Promise<void> {
  const body = encodeMessage(jsonType, acceptedObject(kind, seedName));
  const { status, text } = await send(victim, {
    method: 'POST',
    path: collectionPath(kind),
    headers: { 'content-type': jsonType },
    body,
  });
  // Another version of the same resource was first.
  if (status !== 201 && status !== 409) throw new Error(`${kind.apiVersion} ${kind.kind} was not accepted: ${text}`);
}

function requestText({ method, path, headers, body }: ForgedRequest): string {
  return `${method} ${path.slice(0, 500)} ${JSON.stringify(headers).slice(0, 300)} ${body.toString('latin1').slice(0, 500)}`;
}
