/** The merged log of several containers, which follows them as they come and go. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { type LogSource, type TimedLine, mergeLines } from '../objects/log-sources.ts';
import { ContainerLog } from './container-log.ts';

/** Each container takes a websocket, and a browser allows about 200. */
export const maxContainers = 50;
/** The lines of this many containers stay after their pods are gone, as in a rollout. */
const maxDepartedContainers = 20;
const gatherMs = 300;

interface WorkloadLog {
  readonly lines: readonly TimedLine[];
  readonly problems: readonly string[];
}

/**
 * Follows the first `maxContainers` of the sources.
 * @param selection names the choice of sources. When it changes, the lines of the earlier choice are dropped.
 */
export function useWorkloadLog(sources: readonly LogSource[], selection: string): WorkloadLog {
  const [, redraw] = useState<WorkloadLog>();
  const follower = useMemo(() => createFollower(redraw), [selection]);
  useLayoutEffect(() => follower.follow(sources.slice(0, maxContainers)));
  useLayoutEffect(() => () => follower.follow([]), [follower]);
  return follower.log();
}

interface Follower {
  log(): WorkloadLog;
  follow(sources: readonly LogSource[]): void;
}

function createFollower(onChange: (log: WorkloadLog) => void): Follower {
  let merged: WorkloadLog = { lines: [], problems: [] };
  const logs = new Map<string, ContainerLog>();
  let timer: number | undefined;
  const showAll = (): void => {
    timer = undefined;
    const all = [...logs.values()];
    const problems = [...new Set(all.flatMap(({ problem }) => problem ?? []))];
    merged = { lines: mergeLines(all.map(({ lines }) => lines)), problems };
    onChange(merged);
  };
  const showSoon = (): void => void (timer ??= window.setTimeout(showAll, gatherMs));
  return {
    log: () => merged,
    follow(sources) {
      for (const source of sources) {
        const log = logs.get(source.key);
        if (log && !log.isClosed) log.update(source);
        else logs.set(source.key, new ContainerLog(source, showSoon));
      }
      const keys = new Set(sources.map(({ key }) => key));
      const departed = [...logs].filter(([key]) => !keys.has(key));
      for (const [, log] of departed.filter(([, { isClosed }]) => !isClosed)) {
        log.close();
        showSoon();
      }
      for (const [key] of departed.slice(0, -maxDepartedContainers)) logs.delete(key);
    },
  };
}
