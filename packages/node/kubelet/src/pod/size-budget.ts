/**
 * Limits the size of the data that the kubelet builds from a pod's spec. A small spec can otherwise expand to gigabytes
 * by referring to one large value many times.
 */
import type { Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';

/**
 * Adds a number of bytes to a running total.
 * @throws OperatingError `CONTAINER_CONFIG` if the total exceeds the limit
 */
export type SizeBudget = (bytes: number) => void;

/**
 * Creates a budget of `maxMebibytes` MiB.
 * @param what a plural noun for the data that is counted, which is used in the error message
 */
export function sizeBudget(what: string, maxMebibytes: number): SizeBudget {
  let left = maxMebibytes * 2 ** 20;
  return (bytes) => {
    left -= bytes;
    if (left < 0) throw new OperatingError('CONTAINER_CONFIG', `${what} exceed ${maxMebibytes} MiB`);
  };
}

/**
 * Creates the size limit for a container's arguments or environment variables: 4 MiB, or 1 MiB in a pod with more than
 * 8 containers. For comparison, Linux allows a program 2 MiB for both by default.
 */
export function execBudget(what: string, pod?: Pod): SizeBudget {
  const { containers = [], initContainers = [], ephemeralContainers = [] } = pod?.spec ?? {};
  const count = containers.length + initContainers.length + ephemeralContainers.length;
  return sizeBudget(`the container's ${what}`, count > 8 ? 1 : 4);
}
