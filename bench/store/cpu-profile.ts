/**
 * Reads a CPU profile written by `node --cpu-prof` and builds a call tree from the samples within a given time span.
 */
import { readFileSync } from 'node:fs';
import { type Place, type Stage, classifyStage } from './stages.ts';

interface ProfileNode {
  readonly id: number;
  readonly callFrame: Place & { readonly lineNumber: number };
  readonly children?: readonly number[];
}

/**
 * The format of a `.cpuprofile` file. Times are in microseconds on the monotonic clock that `process.hrtime` also uses.
 */
interface ProfileFile {
  readonly nodes: readonly ProfileNode[];
  readonly startTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

export interface Span {
  readonly fromMicros: number;
  readonly toMicros: number;
}

export interface Call {
  readonly place: Place;
  readonly stage: Stage;
  /**
   * `selfMicros` is the time spent in this function itself, and `totalMicros` also includes its callees. Both are in
   * microseconds.
   */
  readonly selfMicros: number;
  readonly totalMicros: number;
  readonly calls: readonly Call[];
}

/**
 * Reads a profile and builds the call tree, counting only the samples within the time span.
 * @returns the root of the tree
 */
export function readProfile(file: string, { fromMicros, toMicros }: Span): Call {
  const { nodes, startTime, samples, timeDeltas } = JSON.parse(readFileSync(file, 'utf8')) as ProfileFile;
  const selfMicros = new Map<number, number>();
  let at = startTime;
  for (const [i, id] of samples.entries()) {
    // Attribute the time from this sample until the next one to this sample's function.
    at += timeDeltas[i] ?? 0;
    const lasted = timeDeltas[i + 1] ?? 0;
    if (at >= fromMicros && at < toMicros) selfMicros.set(id, (selfMicros.get(id) ?? 0) + Math.max(0, lasted));
  }
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const callOf = (id: number, above: Stage): Call => {
    const node = byId.get(id);
    if (!node) throw new Error(`${file} refers to node ${id}, which it does not contain`);
    const stage = classifyStage(node.callFrame) ?? above;
    const calls = (node.children ?? [])
      .map((child) => callOf(child, stage))
      .filter(({ totalMicros }) => totalMicros > 0);
    const self = selfMicros.get(id) ?? 0;
    const total = calls.reduce((sum, { totalMicros }) => sum + totalMicros, self);
    return { place: node.callFrame, stage, selfMicros: self, totalMicros: total, calls };
  };
  return callOf(nodes[0]?.id ?? 0, 'other');
}

/** Sums the self time of the functions in the call tree by stage of the store's write path, in microseconds. */
export function microsByStage(root: Call): ReadonlyMap<Stage, number> {
  const sums = new Map<Stage, number>();
  const add = ({ stage, selfMicros, calls }: Call): void => {
    sums.set(stage, (sums.get(stage) ?? 0) + selfMicros);
    for (const call of calls) add(call);
  };
  add(root);
  return sums;
}
