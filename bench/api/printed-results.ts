/**
 * Prints the results of `make bench NAME=api` as lines of text, and saves them in a file together with the Git commit and a
 * description of the machine.
 */
import { writeFileSync } from 'node:fs';
import type { Machine } from '../report.ts';

let printed = '';

/** Writes text to stdout, and remembers it for `keepPrintedResults`. */
export function printResult(text: string): void {
  process.stdout.write(text);
  printed += text;
}

/** Writes all that was printed to `bench/results/api.json`. */
export function keepPrintedResults(machine: Machine): void {
  const results = { machine, lines: printed.split('\n').filter((line) => line !== '') };
  writeFileSync(new URL('../../results/api.json', import.meta.url), `${JSON.stringify(results, undefined, 1)}\n`);
}
