/**
 * Runs histories on both planes in lockstep. A step is taken on both, and the next one follows when both are at rest and equal.
 *
 * Time decides nothing in favor of a difference: it counts only when nothing has changed for a long while, and only if it comes back in
 * each of three runs of the history.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ApiError, type KubeObject, namespaces } from '@flotilla/api';
import { isUnreachable } from '@flotilla/api-client';
import type { Observation } from '../accepted.ts';
import { describe, findDifferences, toObservation } from './differences.ts';
import type { Both, Plane } from './planes.ts';
import { restless } from './rest.ts';
import { type Scene, type Step, create } from './steps.ts';
import type { History, Place } from './subjects.ts';
import { type View, viewer } from './view.ts';

/** A run of a history that ended in a difference. */
export interface Mismatch {
  /** The steps up to the one after which the planes differ. */
  readonly steps: readonly string[];
  readonly differences: readonly string[];
}

export interface Verdict {
  readonly history: string;
  readonly agrees: boolean;
  /** One for each run that differed. */
  readonly mismatches: readonly Mismatch[];
}

export interface CompareOptions {
  /** Returns true for a difference that is accepted. It may be asked many times about the same one. */
  readonly accept: (observation: Observation, history: History) => boolean;
  /** How many histories run at a time. */
  readonly concurrency: number;
  /** For each run of a history: how long the planes may differ without any change. It must exceed a Job's backoff. */
  readonly timeoutsSeconds?: readonly number[];
}

/** Timestamps have whole seconds and decide which object is the older one, so two steps must not share a second. */
const stepGapMs = 1000;
const pollMs = 200;
const noAnswer = 'none';

export async function compareHistories(
  planes: Both<Plane>,
  histories: readonly History[],
  { accept, concurrency, timeoutsSeconds = [45, 60, 120] }: CompareOptions,
): Promise<readonly Verdict[]> {
  let runs = 0;
  const verdicts: Verdict[] = [];
  const judge = async (history: History): Promise<Verdict> => {
    const mismatches: Mismatch[] = [];
    for (const seconds of timeoutsSeconds) {
      const place = { namespace: `history-${++runs}`, hostPort: 1024 + runs };
      const mismatch = await run(planes, {
        history,
        place,
        timeoutMs: seconds * 1000,
        accept: (seen) => accept(seen, history),
      });
      if (!mismatch) return { history: history.name, agrees: true, mismatches };
      mismatches.push(mismatch);
    }
    return { history: history.name, agrees: false, mismatches };
  };
  const waiting = histories.values();
  const work = async (): Promise<void> => {
    for (const history of waiting) verdicts.push(await judge(history));
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  return verdicts;
}

interface Run {
  readonly history: History;
  readonly place: Place;
  readonly timeoutMs: number;
  readonly accept: (observation: Observation) => boolean;
}

async function run(planes: Both<Plane>, { history, place, timeoutMs, accept }: Run): Promise<Mismatch | undefined> {
  const { namespace } = place;
  const viewers = { real: viewer(planes.real, namespace), flotilla: viewer(planes.flotilla, namespace) };
  const sceneOn = (maker: keyof typeof planes): Scene => ({
    maker,
    client: planes[maker].client,
    namespace,
    objects: objectsIn(viewers[maker]()),
  });
  const steps: string[] = [];
  for (const step of [create(namespaces, namespace, {}), ...history.stepsIn(place)]) {
    steps.push(step.title);
    const [real, flotilla] = await Promise.all([answerTo(step, sceneOn('real')), answerTo(step, sceneOn('flotilla'))]);
    const differences =
      real === flotilla && real !== noAnswer
        ? await untilRest({ planes, viewers, namespace, accept }, timeoutMs)
        : [describe({ object: 'the', path: 'answer', real, flotilla })];
    if (differences.length > 0) return { steps, differences };
  }
  return undefined;
}

const objectsIn = (view: View): readonly KubeObject[] => [...view.values()].map(({ object }) => object);

async function answerTo(step: Step, scene: Scene): Promise<string> {
  try {
    await step.run(scene);
    return 'Success';
  } catch (error) {
    if (isUnreachable(error)) return noAnswer;
    if (!(error instanceof ApiError)) throw error;
    return `${error.status.code} ${error.status.reason}`;
  }
}

interface Watched extends Pick<Run, 'accept'> {
  readonly planes: Both<Plane>;
  readonly viewers: Both<() => View>;
  readonly namespace: string;
}

/** Returns nothing once both planes are at rest and equal; else what still keeps them from it at the timeout. */
async function untilRest(watched: Watched, timeoutMs: number): Promise<readonly string[]> {
  let [versions, quietMs] = ['', 0];
  let objections: readonly string[] | undefined;
  // Polls are counted, not timed: while this process is starved, its caches are too.
  for (; quietMs < timeoutMs; quietMs += pollMs) {
    await sleep(pollMs);
    const latest = versionsOf(watched);
    if (latest !== versions) [versions, quietMs, objections] = [latest, 0, undefined];
    if (quietMs < stepGapMs) continue;
    objections ??= objectionsTo(watched);
    if (objections.length === 0) break;
  }
  return objections ?? [];
}

/** Changes whenever a view may change. Events that only repeat a reason are left out, because some never stop. */
function versionsOf({ planes, namespace }: Watched): string {
  const versionOf = (plane: Plane, object: KubeObject): string =>
    `${object.metadata.resourceVersion}/${new Set(plane.eventsAbout(object).map(({ reason }) => reason)).size}`;
  return Object.values(planes)
    .flatMap((plane) => plane.objectsOf(namespace).map((object) => versionOf(plane, object)))
    .join();
}

function objectionsTo({ viewers, accept }: Watched): readonly string[] {
  const views = { real: viewers.real(), flotilla: viewers.flotilla() };
  const unrest = Object.entries(views).flatMap(([maker, view]) => {
    const object = restless(objectsIn(view));
    return object ? [`${object.kind} ${object.metadata.name} is not at rest on the ${maker} plane`] : [];
  });
  const unaccepted = findDifferences(views).filter((difference) => !accept(toObservation(difference)));
  return [...unaccepted.map(describe), ...unrest];
}
