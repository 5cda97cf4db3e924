/**
 * Checks that the API server's CPU time grows about linearly, by comparing REST requests with N and with 8 N items.
 * Each list and map of each kind is written with valid and with invalid items. A field that occurs in several places is
 * tested more thoroughly in the first of them, with all generated variants of the object and all operations.
 */
import { sampled, sampledTests, seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { findExcessGrowth } from '../measure.ts';
import type { GeneratedShape } from '../shapes.ts';
import { knownCases } from './known-cases.ts';
import { type Operation, type Subject, operationsFor, startTrial } from './operations.ts';
import { startGrowthServer } from './server.ts';
import { isRepresentative, shapesFor, subjectsForShape, writtenKinds } from './subjects.ts';

const server = await startGrowthServer();
t.teardown(() => server.stop());

/**
 * Returns the maximum acceptable size of an error response, in bytes. A rejection lists at most 100 errors of ordinary
 * length, and may quote the request a few times.
 */
const errorMaxBytes = (requestBytes: number): number => 1024 * 1024 + 8 * requestBytes;
const counts = { comparisons: 0, accepted: 0 };

async function problemsOf(subject: Subject, operations: readonly Operation[], size: number): Promise<string[]> {
  const trial = startTrial(server, subject);
  const problems = new Set<string>();
  for (const operation of operations) {
    let isAccepted = true;
    const prepare = async (items: number) => {
      const call = await trial.prepare(operation, items);
      return async () => {
        const { code, bytes, excerpt } = await server.send(call);
        if (code >= 300) isAccepted = false;
        if (code >= 500) problems.add(`${subject.name}: ${operation}: ${excerpt}`);
        if (code < 300) return bytes;
        if (bytes > errorMaxBytes(call.body?.length ?? 0))
          problems.add(`${subject.name}: ${operation}: an error of ${bytes} bytes`);
        return undefined;
      };
    };
    const excess = await findExcessGrowth({ size, maxSize: 32 * size, prepare });
    if (excess !== undefined) problems.add(`${subject.name}: ${operation}: ${excess}`);
    counts.comparisons++;
    if (isAccepted) counts.accepted++;
  }
  await trial.end();
  return [...problems];
}

for (const known of knownCases) {
  t.test(`the API server's CPU time grows about linearly for ${known.name}`, async (t) => {
    t.same(await problemsOf(known, [known.operation], 300), []);
  });
}

function operationsOf(shape: GeneratedShape, subject: Subject, index: number): readonly Operation[] {
  const all = operationsFor(subject);
  const { layout, items } = shape;
  if (!isRepresentative(shape))
    return layout === 'alone' && (items === 'valid' || items === 'invalid') ? all.slice(0, 1) : [];
  if (items === 'valid' && layout !== 'along') return all;
  // Use the first operation, plus one other that the random seed selects. The last one, reading as a table, is excluded
  // because it only applies to valid objects.
  const others = all.slice(1, -1);
  return [...all.slice(0, 1), ...others.filter((_, at) => at === (index + seed) % others.length)];
}

/**
 * The number of items (N) in the small request when only one list or map of the object grows. With fewer items, the
 * fixed cost of a request would hide a cheap quadratic loop.
 */
const itemsPerObject = Number(process.env['ITEMS'] ?? 250);

for (const [kind, sample] of sampledTests(writtenKinds, 9)) {
  t.test(
    `the API server's CPU time grows about linearly for the lists and maps of ${kind.apiVersion} ${kind.kind}`,
    sample,
    async (t) => {
      const problems: string[] = [];
      for (const [index, shape] of sampled(shapesFor(kind), 29).entries()) {
        const size = Math.max(2, Math.round(itemsPerObject / shape.parts.length ** 0.75));
        for (const subject of subjectsForShape(shape))
          problems.push(...(await problemsOf(subject, operationsOf(shape, subject, index), size)));
      }
      t.same(problems, []);
    },
  );
}

t.test(
  'the API server accepts over a quarter of the requests whose CPU time is measured, so the measurements cover the whole write path',
  (t) => {
    t.comment(`${counts.accepted} of ${counts.comparisons} comparisons were of accepted requests`);
    t.ok(counts.accepted > counts.comparisons / 4);
    t.end();
  },
);
