/** A program that runs on a test host. It plays the histories in the file that its argument names, several at a time. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import type { Output } from '../../support/cluster.ts';
import { readPatterns } from '../accepted.ts';
import { countSettledContainers, docker, flotillaExecutable, loadFlotilla } from './engines.ts';
import { type Project, createProject } from './project.ts';
import type { Batch, Play } from './testbed.ts';
import {
  type Difference,
  type Snapshot,
  type Trace,
  acceptedHeading,
  compareStep,
  hasLostNetwork,
  isAcceptable,
  isFork,
} from './view.ts';

const concurrency = 8;
const maxPauseMs = 8000;
const { engine, plays, firstNumber, patienceMs } = JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8')) as Batch;
const observing = engine === 'docker' ? docker : await loadFlotilla();
const patterns = readPatterns(acceptedHeading);
const isAccepted = (one: Difference): boolean => isAcceptable(one) && patterns.some((pattern) => pattern.matches(one));

/** Docker is at rest when each running container is a server that answers, so no pause has to be guessed. */
async function observeDocker(project: Project, name: string, result: Output): Promise<Snapshot> {
  const isAtRest = async () => (await project.countServers()) === (await countSettledContainers(name));
  await until(`${name} is at rest`, isAtRest, { pauseMs: 300 });
  return project.observe(result);
}

/** A failure of `ps` or `logs` is a difference of its history, and does not end the other histories. */
function toFailedSnapshot(error: unknown): Snapshot {
  return { status: -1, messages: String(error), ps: '', logs: '', ports: [], starts: [], running: [] };
}

/** Flotilla is observed until it agrees with Docker. If it starts a replica even later, the next snapshot shows that. */
async function observeFlotilla(
  project: Project,
  result: Output,
  compare: (snapshot: Snapshot) => readonly Difference[],
): Promise<Snapshot> {
  for (let waitedMs = 0, pauseMs = 500; ; waitedMs += pauseMs, pauseMs = Math.min(2 * pauseMs, maxPauseMs)) {
    await delay(pauseMs);
    const snapshot = await project.observe(result).catch(toFailedSnapshot);
    const differences = compare(snapshot);
    const isFinal = waitedMs + pauseMs >= patienceMs || differences.some(({ path }) => path === 'status');
    if (differences.every(isAccepted) || isFinal) return snapshot;
  }
}

/** On Flotilla, the trace ends with the first fork or difference that is not accepted. */
async function play({ history, expected, usesExecutable }: Play, number: number): Promise<Trace> {
  const place = { project: `history${number}`, firstPort: 12_000 + 2 * number };
  const acting = usesExecutable ? flotillaExecutable : observing;
  const project = await createProject(history.services, place, { acting, observing });
  const trace: (Snapshot | null)[] = [];
  for (const [index, step] of history.steps.entries()) {
    if (hasLostNetwork(expected ? expected[index] : trace.at(-1))) break;
    const hang = delay(timeoutMs, { code: -1, stdout: '', stderr: 'the command did not end' });
    const result = await Promise.race([project.take(step, index), hang]);
    const compare = (snapshot: Snapshot | null) =>
      compareStep(history, expected ? [expected] : [], { snapshot, step: index });
    if (!result) trace.push(null);
    else if (expected) trace.push(await observeFlotilla(project, result, compare));
    else trace.push(await observeDocker(project, place.project, result));
    if (compare(trace[index] ?? null).some((one) => isFork(one) || !isAccepted(one))) break;
  }
  await project.remove();
  return trace;
}

const queue = plays.entries();
await Promise.all(
  Array.from({ length: concurrency }, async () => {
    for (const [index, one] of queue)
      console.log(`trace ${JSON.stringify([index, await play(one, firstNumber + index)])}`);
  }),
);
process.stdout.write('', () => process.exit(0));
