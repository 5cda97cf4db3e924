/** Finds the containers whose logs make up the combined log of a workload, and merges their lines. */
import type { Pod } from '@flotilla/api';

/** A container that has a log, because it has been started at least once. */
export interface LogSource {
  /** A unique key for the container, which does not change when the container restarts. */
  readonly key: string;
  readonly pod: Pod;
  readonly container: string;
  /** The display name: the pod's name, followed by the container's name if the pod has several containers. */
  readonly label: string;
  readonly restartCount: number;
  readonly isRunning: boolean;
}

export interface LogLine {
  /** The text of the line, including its line break. */
  readonly text: string;
  /** The label of the container that wrote the line. Set only in the combined log of a workload. */
  readonly source?: string;
}

export interface TimedLine extends LogLine {
  /**
   * The line's timestamp in milliseconds, for sorting. It is never less than that of the same container's previous
   * line, so sorting preserves each container's order.
   */
  readonly timeMs: number;
  /** The line's timestamp, exactly as the kubelet wrote it. */
  readonly time: string;
}

/**
 * Returns the containers of the given pods that have a log. Running containers come first, and within each group the
 * containers of newer pods.
 */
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

/** Merges the log lines of several containers in timestamp order. */
export function mergeLines(logs: readonly (readonly TimedLine[])[]): readonly TimedLine[] {
  return logs.flat().sort((one, other) => one.timeMs - other.timeMs);
}
