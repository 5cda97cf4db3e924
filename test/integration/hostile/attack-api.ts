/**
 * Fuzzes an API server with forged requests and checks each response. Every 4xx must carry a Status object, no response
 * may be a 5xx, and no request may cost much more than a plain request that is larger than all forged ones. Costs are
 * measured in CPU time, and expensive requests are measured again, so that a busy machine does not cause a failure.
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
  /**
   * The number of forged REST writes to send. `reads` is the number of REST reads, and `calls` is the number of gRPC
   * calls.
   */
  readonly writes: number;
  readonly reads: number;
  readonly calls: number;
  /**
   * The length of the oversized values in forged requests, in characters or list items. A forged request has at most
   * four times this many bytes.
   */
  readonly size: number;
}

/**
 * The minimum size, in bytes, of the harmless request whose cost is the baseline for hostile requests. As in
 * Kubernetes, the `copy` operations of even a tiny JSON patch may add 3 MiB to an object, which costs about as much as
 * a harmless request of this size.
 */
const plainMinBytes = 128 * 1024;
/** The maximum cost of a forged request, as a multiple of the cost of a large but harmless reference request. */
const dearest = 4;
const jsonType = 'application/json';

interface Shot {
  /** A description of the request, which is included in the report of a fault. */
  readonly what: string;
  act(): Promise<Answered>;
}

/** The number of requests that are sent concurrently. */
const volley = 10;

/**
 * Starts an API server and sends it forged requests. Returns a description of each distinct fault that was found, or an
 * empty array if there was none.
 */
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

/**
 * Returns a function that sends a batch of hostile requests concurrently, and returns the problems that they revealed
 * in the API server. The requests' costs are measured one by one only if the batch as a whole was expensive.
 */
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
    // Allow JSON patches a higher cost, because their `copy` operations may add up to 3 MB, which is Kubernetes' own
    // limit.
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

/**
 * Returns the plain request that costs are compared with: a dry-run create of a ConfigMap with many short entries and
 * about `bytes` bytes.
 */
function plainRequest(bytes: number): ForgedRequest {
  const data = Object.fromEntries(Array.from({ length: bytes / 20 }, (_, index) => [`key${index}`, `value${index}`]));
  return {
    method: 'POST',
    path: '/api/v1/namespaces/default/configmaps?dryRun=All',
    headers: { 'content-type': jsonType },
    body: encodeMessage(jsonType, { metadata: { name: 'plain' }, data }),
  };
}

/** Creates one valid object of a kind, so that forged updates and patches have a target. */
async function store(victim: ApiVictim, kind: Kind): Promise<void> {
  const body = encodeMessage(jsonType, acceptedObject(kind, seedName));
  const { status, text } = await send(victim, {
    method: 'POST',
    path: collectionPath(kind),
    headers: { 'content-type': jsonType },
    body,
  });
  // A 409 is fine. It means that the object was already created through another API version of the same resource.
  if (status !== 201 && status !== 409) throw new Error(`${kind.apiVersion} ${kind.kind} was not accepted: ${text}`);
}

function requestText({ method, path, headers, body }: ForgedRequest): string {
  return `${method} ${path.slice(0, 500)} ${JSON.stringify(headers).slice(0, 300)} ${body.toString('latin1').slice(0, 500)}`;
}
