/**
 * Checks that the API server's work grows linearly with the size of a request, by counting each function's executed
 * steps and the allocated bytes at two sizes. Counting finds cheap quadratic loops that a CPU time measurement would
 * miss, because at small sizes the linear work dominates the time.
 */
// This import must come first, because it only counts the steps of modules that are loaded after it.
import { growth } from '@flotilla/apiserver/test/support/growth';
import { jsonMaxDepth } from '@flotilla/api';
import { sampled } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { generateShapes } from '../shapes.ts';
import { knownCases } from './known-cases.ts';
import { type Operation, type Subject, operationsFor, startTrial } from './operations.ts';
import { type Call, startGrowthServer } from './server.ts';
import { isRepresentative, subjectsForShape, writtenKinds } from './subjects.ts';

const server = await startGrowthServer();
t.teardown(() => server.stop());

/**
 * The number of items in the smaller of two compared requests. The larger has four times as many, which is enough for
 * `growth` to detect a quadratic loop, even one that visits only half of all pairs of items.
 */
const size = 64;

/**
 * Thresholds for the length of a request body. At each one, the API server starts to make an extra pass over the body:
 * first in `parseJson`, then in `checkManyEmptyItems`. Each pass is linear, but it would look like superlinear growth
 * if only the larger of two compared requests caused it.
 */
const extraPassLengths = [2 * jsonMaxDepth + 1, 150_000];

/** Appends spaces to the JSON or YAML body of `small`, so that it causes the same extra passes as `large`. */
function padToMatch(small: Call, large: Call): Call {
  const length = extraPassLengths.findLast((length) => length <= (large.body?.length ?? 0)) ?? 0;
  return typeof small.body === 'string' ? { ...small, body: small.body.padEnd(length) } : small;
}

type Task = readonly [Subject, readonly Operation[]];

/**
 * Sends each task's requests with a small object and with one that is four times as large. Returns the functions, with
 * their files, whose work grows faster than linearly. Several tasks are measured together, because reading the
 * execution counts takes longer than a request.
 */
async function placesThatGrow(tasks: readonly Task[]): Promise<readonly string[]> {
  const [small, large]: [Call[], Call[]] = [[], []];
  const trials = tasks.map(([subject, operations]) => [startTrial(server, subject), operations] as const);
  for (const [trial, operations] of trials) {
    for (const operation of operations) {
      const [less, more] = [await trial.prepare(operation, size), await trial.prepare(operation, 4 * size)];
      small.push(padToMatch(less, more));
      large.push(more);
    }
  }
  const send = async (calls: readonly Call[]): Promise<void> => {
    for (const call of calls) await server.send(call);
  };
  const places = await growth(size, (items) => (items === size ? small : large), send);
  for (const [trial] of trials) await trial.end();
  return places;
}

function testInBatches(tasks: readonly Task[], batchSize: number): void {
  for (let start = 0; start < tasks.length; start += batchSize) {
    const batch = tasks.slice(start, start + batchSize);
    const names = batch.map(([{ name }]) => name).join('; ');
    t.test(
      `the amount of code that the API server executes and the memory that it allocates grow about linearly with request size for ${names}`,
      async (t) => t.same(await placesThatGrow(batch), []),
    );
  }
}

testInBatches(
  knownCases.map((known) => [known, [known.operation]]),
  6,
);

// A "shape" describes which lists and maps of a test object grow. Skip the large shapes that contain a whole pod
// template, because Pod's shapes with the `siblings` layout cover the same fields at a fraction of the cost.
const shapes = sampled(writtenKinds, 12)
  .flatMap((kind) => (['valid', 'duplicate'] as const).flatMap((items) => generateShapes(kind, { items })))
  .filter((shape) => isRepresentative(shape) && shape.parts.length < 60);

const tasks = sampled(shapes, 8).flatMap((shape) =>
  subjectsForShape(shape).map((subject): Task => {
    const isThorough = (shape.layout === 'siblings' || shape.layout === 'together') && shape.items === 'valid';
    const isChosen = (operation: Operation, at: number): boolean =>
      at === 0 || (isThorough && /strategic|owner|table/u.test(operation));
    return [subject, operationsFor(subject).filter(isChosen)];
  }),
);
testInBatches(tasks, 12);
