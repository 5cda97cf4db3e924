/**
 * In a dry run, a command decides as usual, and reports its progress instead of acting. If it acts anyway, the guards of
 * `read-only-cluster.ts` and `simulated-images.ts` stop it.
 */
import type { Invocation } from './load.ts';

export const isDryRun = ({ projectFlags }: Pick<Invocation, 'projectFlags'>): boolean => projectFlags.dryRun === true;

/** Wraps `report` so that it marks progress lines, which are the indented ones, as kubectl does. */
export const withDryRunMark =
  (report: Invocation['report']): Invocation['report'] =>
  (line) =>
    report(line.startsWith(' ') ? `${line} (dry run)` : line);
