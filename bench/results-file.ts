/** The JSON files in `results/` that have one entry for each benchmark. A new measurement replaces only its own entry. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export interface ResultsFile<Result> {
  readonly path: string;
  /** Returns the saved results by the names of their benchmarks, or no results if the file does not exist. */
  read(): Record<string, Result>;
  /** Replaces the result of one benchmark. Its numbers are rounded with {@link roundNumber}. */
  save(benchmark: string, result: Result): void;
}

/** @param name the file's name in `results/` */
export function openResultsFile<Result>(name: string): ResultsFile<Result> {
  const path = fileURLToPath(new URL(`../results/${name}`, import.meta.url));
  const read = () => (existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Record<string, Result>) : {});
  return {
    path,
    read,
    save: (benchmark, result) =>
      writeFileSync(path, `${JSON.stringify({ ...read(), [benchmark]: result }, roundNumber, 1)}\n`),
  };
}

/** A `JSON.stringify` replacer that rounds numbers to three decimal places, since further digits are noise. */
export function roundNumber(_key: string, value: unknown): unknown {
  return typeof value === 'number' ? Math.round(value * 1000) / 1000 : value;
}
