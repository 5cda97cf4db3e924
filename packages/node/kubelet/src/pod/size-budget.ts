/** A small pod spec can stand for gigabytes, by referring to one large value many times. The kubelet must not build those. */
import type { Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';

/** Counts bytes against a limit. @throws OperatingError `CONTAINER_CONFIG` */
export type SizeBudget = (bytes: number) => void;

/** @param what the subject of the error, in the plural */
export function sizeBudget(what: string, maxMebibytes: number): SizeBudget {
  let left = maxMebibytes * 2 ** 20;
  return (bytes) => {
    left -= bytes;
    if (left < 0) throw new OperatingError('CONTAINER_CONFIG', `${what} exceed ${maxMebibytes} MiB`);
  };
}

/** Linux gives a program 2 MiB for its arguments and variables by default. A pod with many containers gets less for each. */
export function execBudget(what: string, pod?: Pod): SizeBudget {
  const { containers = [], initContainers = [], ephemeralContainers = [] } = pod?.spec ?? {};
  const count = containers.length + initContainers.length + ephemeralContainers.length;
  return sizeBudget(`the container's ${what}`, count > 8 ? 1 : 4);
}
