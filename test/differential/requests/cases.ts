/**
 * Provides the test cases for the request comparison, either from the real API server or from a recording of its
 * responses.
 */
import { once } from 'node:events';
import { createReadStream, createWriteStream } from 'node:fs';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { markHandled } from '@flotilla/base';
import type { Teardown } from '../../support/cluster.ts';
import { drawCase } from './draw-case.ts';
import type { Case } from './exchange.ts';
import type { Seed } from './seeds.ts';
import { publishedBy, startRealServer } from './servers.ts';
import { isWitness, listWitnesses, sendWitness } from './witness-case.ts';

const casesAtOnce = 8;

export interface Selection {
  readonly seeds: readonly Seed[];
  /** If set, only the cases with these indexes are used. */
  readonly only?: readonly number[] | undefined;
}

/**
 * Yields cases from the real API server: first the fixed cases that demonstrate the accepted differences, and then an
 * endless sequence of random cases. If `only` is set, it yields just those cases.
 */
export async function* realCases(
  t: Teardown,
  { seed, seeds, only, writes = 24 }: Selection & { readonly seed: number; readonly writes?: number },
): AsyncGenerator<Case, void, void> {
  const send = await startRealServer(t, seeds);
  const source = { seed, seeds, writes, send, published: await publishedBy(send, seeds) };
  yield* overlapped(only ?? allIndexes(seeds), (index) =>
    isWitness(index) ? sendWitness(send, index) : drawCase(source, index),
  );
}

function* allIndexes(seeds: readonly Seed[]): Generator<number> {
  yield* listWitnesses(seeds);
  for (let index = 0; ; index++) yield index;
}

/**
 * Maps `work` over the inputs with several calls in flight, because each case mostly waits for its server. The results
 * keep the order of the inputs.
 */
export async function* overlapped<T, R>(
  inputs: AsyncIterable<T> | Iterable<T>,
  work: (input: T) => Promise<R>,
): AsyncGenerator<R, void, void> {
  const running: Promise<R>[] = [];
  try {
    for await (const input of inputs) {
      const result = work(input);
      markHandled(result);
      running.push(result);
      if (running.length === casesAtOnce) yield await (running.shift() as Promise<R>);
    }
    for (const result of running) yield await result;
  } finally {
    await Promise.allSettled(running);
  }
}

/**
 * Records cases to a gzip file, one per line, until they contain `requests` random requests in total. Each line starts
 * with the kind and the index, so that a reader can skip it without parsing the JSON.
 */
export async function record(cases: AsyncIterable<Case>, file: string, requests: number): Promise<void> {
  const gzip = createGzip();
  const written = pipeline(gzip, createWriteStream(file));
  let left = requests;
  for await (const one of cases) {
    if (!gzip.write(`${one.kind} ${one.index} ${JSON.stringify(one)}\n`)) await once(gzip, 'drain');
    if (isWitness(one.index)) continue;
    left -= one.exchanges.length;
    if (left <= 0) break;
  }
  gzip.end();
  await written;
}

export async function* recordedCases(file: string, { seeds, only }: Selection): AsyncGenerator<Case> {
  const kinds = new Set(seeds.map(({ object }) => object.kind));
  for await (const line of createInterface({ input: createReadStream(file).pipe(createGunzip()) })) {
    const [kind = '', index] = line.split(' ', 2);
    if (!kinds.has(kind) || only?.includes(Number(index)) === false) continue;
    yield JSON.parse(line.slice(line.indexOf('{'))) as Case;
  }
}
