/** The containers whose logs make up the log of a workload, and the merging of their lines. */
import type { Pod } from '@flotilla/api';

/** A container that has been started at least once. */
export interface LogSource {
  /** Stays the same when the container restarts. */
  readonly key: string;
  readonly pod: Pod;
  readonly container: string;
  /** The pod's name, followed by the container's if the pod has several. */
  readonly label: string;
  readonly restartCount: number;
  readonly isRunning: boolean;
}

export interface LogLine {
  /** With its line break. */
  readonly text: string;
  /** The label of its source, in the log of a workload. */
  readonly source?: string;
}

export interface TimedLine extends LogLine {
  /** Never less than that of the source's line before, so that sorting keeps their order. */
  readonly timeMs: number;
  /** As the kubelet has written it. */
  readonly time: string;
}

/** Running containers come first, then those of newer pods. */
export function listLogSources(pods: readonly Pod[]): readonly LogSource[] {
  const sources = pods.flatMap((pod) => {
    const { initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
    const statuses = [...initContainerStatuses, ...containerStatuses];
    return statuses
      .filter(({ state, lastState }) => state?.running ?? state?.terminated ?? lastState?.terminated)
      .map(({ name, state, restartCount }) => ({
        key: `${pod.metadata.uid}/${name}`,
        pod,
        container: name,
        label: statuses.length > 1 ? `${pod.metadata.name}/${name}` : pod.metadata.name,
        restartCount,
        isRunning: state?.running !== undefined,
      }));
  });
  const createdAt = ({ pod }: LogSource): string => pod.metadata.creationTimestamp ?? '';
  return sources.sort(
    (one, other) => Number(other.isRunning) - Number(one.isRunning) || createdAt(other).localeCompare(createdAt(one)),
  );
}

/** Merges the lines of several sources by their times. */
export function mergeLines(logs: readonly (readonly TimedLine[])[]): readonly TimedLine[] {
  return logs.flat().sort((one, other) => one.timeMs - other.timeMs);
}
