/** Merges the logs of several containers into one, and follows containers as they are added and removed. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { type LogSource, type TimedLine, mergeLines } from '../objects/log-sources.ts';
import { ContainerLog } from './container-log.ts';

/**
 * Maximum number of containers whose logs are followed at once. Each needs a WebSocket, and browsers allow about 200.
 */
export const maxContainers = 50;
/**
 * Maximum number of removed containers whose log lines are kept, for example after a rollout has replaced their pods.
 */
const maxDepartedContainers = 20;
const gatherMs = 300;

interface WorkloadLog {
  readonly lines: readonly TimedLine[];
  readonly problems: readonly string[];
}

/**
 * A hook that follows the logs of the first `maxContainers` sources and returns their merged lines.
 * @param selection identifies the user's choice of sources. When it changes, the lines collected so far are discarded.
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
