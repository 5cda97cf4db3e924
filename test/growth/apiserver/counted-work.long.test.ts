/**
 * Counts the steps of each function and the allocated bytes of a request, at two sizes. In the CPU time of a small request, a cheap
 * quadratic loop hides behind the linear work. It can't hide in its own count.
 */
// First, so that it counts all that is loaded after it.
import { growth } from '@flotilla/apiserver/test/support/growth';
import { sampled } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { generateShapes } from '../shapes.ts';
import { knownCases } from './known-cases.ts';
import { type Operation, type Subject, operationsFor, startTrial } from './operations.ts';
import { type Call, startGrowthServer } from './server.ts';
import { isRepresentative, subjectsForShape, writtenKinds } from './subjects.ts';

const server = await startGrowthServer();
t.teardown(() => server.stop());

/** Half of the pairs among four times as many items are still enough for `growth` to notice. */
const size = 64;

type Task = readonly [Subject, readonly Operation[]];

/** Reading the counts costs more than a request, so several subjects share it. A place that grows names its file and function. */
async function placesThatGrow(tasks: readonly Task[]): Promise<readonly string[]> {
  const [small, large]: [Call[], Call[]] = [[], []];
  const trials = tasks.map(([subject, operations]) => [startTrial(server, subject), operations] as const);
  for (const [trial, operations] of trials) {
    for (const operation of operations) {
      small.push(await trial.prepare(operation, size));
      large.push(await trial.prepare(operation, 4 * size));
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
    t.test(`steps and memory grow about linearly for ${names}`, async (t) => t.same(await placesThatGrow(batch), []));
  }
}

testInBatches(
  knownCases.map((known) => [known, [known.operation]]),
  6,
);

// Everything in a pod template is covered by the pod's families of siblings, at a fraction of the cost.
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
