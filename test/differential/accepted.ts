/**
 * The differences from Kubernetes that test/differential/accepted.md accepts, and the checks that keep that
 * list narrow: each pattern names a field or a message, is demonstrated in every run by a fixed test case (its
 * "witness"), and matches no more than its declared share of the random tests.
 */
import { readFileSync } from 'node:fs';

/** One difference between Kubernetes and Flotilla, in the form that the differential tests print. */
export interface Observation {
  readonly kind: string;
  /** The field or message that differs, and how it differs. */
  readonly difference: string;
  /**
   * The source of the difference: the title of the request, or the name of the object in a test that compares objects
   * after a sequence of steps (a "history").
   */
  readonly on: string;
}

/** One row of a table of accepted differences. */
export interface Pattern {
  /** The first cells of the table row, which identify the pattern in error messages. */
  readonly text: string;
  /** The largest fraction of the random requests or histories that the pattern may match, from 0 to 1. */
  readonly maxShare: number;
  matches(observation: Observation): boolean;
}

/** Names for groups of kinds, which the table's `kinds` column may use in addition to the names of single kinds. */
const kindGroups: Readonly<Record<string, readonly string[]>> = {
  workloads: ['CronJob', 'DaemonSet', 'Deployment', 'Job', 'ReplicaSet', 'ReplicationController', 'StatefulSet'],
};

/**
 * Generic words that describe how two responses differ, but not where. A pattern that consists only of these words is
 * too broad.
 */
const generalWords =
  /\b(?:accepts|rejects|code|message|object|managers|writes|adds|lacks|changes|Apply|Update|for|Kubernetes|Docker|Flotilla|absent|\d+)\b/gu;

function compileGlob(glob: string): RegExp {
  return new RegExp(`^${glob.replace(/[$()+.?[\\\]^{|}]/gu, '\\$&').replaceAll('*', '.*')}$`, 'u');
}

const codeSpansIn = (cell: string): readonly string[] => [...cell.matchAll(/`([^`]+)`/gu)].map(([, span = '']) => span);

function parseRow(row: string): Pattern {
  const [, kindsCell = '', differenceCell = '', onCell = '', shareCell = ''] = row
    .split('|')
    .map((cell) => cell.trim());
  const text = [kindsCell, differenceCell, onCell && `on ${onCell}`].filter(Boolean).join(' ');
  const invalid = (problem: string): Error =>
    new Error(`test/differential/accepted.md: the pattern ${text} ${problem}`);
  if (!/^\w+(?:, \w+)*$/u.test(kindsCell)) throw invalid('must list its kinds, or say "any"');
  const kinds = kindsCell.split(', ').flatMap((name) => kindGroups[name] ?? name);
  const [glob, ...others] = codeSpansIn(differenceCell);
  if (glob === undefined || others.length > 0) throw invalid('must have exactly one difference');
  if (glob.startsWith('*') || !/[a-z]{3}/iu.test(glob.replace(generalWords, '')))
    throw invalid('must name a field or a message');
  const percent = Number(/^([\d.]+) %$/u.exec(shareCell)?.[1]);
  if (!(percent > 0 && percent <= 100)) throw invalid('must have a maximum share, such as "0.1 %"');
  const [difference, contexts] = [compileGlob(glob), codeSpansIn(onCell).map(compileGlob)];
  return {
    text,
    maxShare: percent / 100,
    matches: (seen) =>
      (kindsCell === 'any' || kinds.includes(seen.kind)) &&
      difference.test(seen.difference) &&
      (contexts.length === 0 || contexts.some((context) => context.test(seen.on))),
  };
}

/**
 * Parses the tables under a heading of a Markdown document into patterns. Their columns are `kinds`, `difference`,
 * `on`, `at most` and `why`.
 * @throws Error if the heading is missing, or if a row is malformed or too broad
 */
export function parsePatterns(document: string, heading: string): readonly Pattern[] {
  const section = document.split(/^#+ /mu).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`test/differential/accepted.md has no section "${heading}"`);
  return section
    .split('\n')
    .filter((line) => line.startsWith('|') && !/^\| (?:kinds |-)/u.test(line))
    .map(parseRow);
}

export function readPatterns(heading: string): readonly Pattern[] {
  return parsePatterns(readFileSync(new URL('../../test/differential/accepted.md', import.meta.url), 'utf8'), heading);
}

/**
 * The place in a run where a difference occurred: a fixed test case (a "witness"), or one step of a random case. A
 * random scenario for the controllers (a "history") counts as a case with one step.
 */
export type Origin = 'witness' | { readonly case: number | string; readonly step: number };

export interface Tally {
  /** Returns true if any pattern matches the difference, and counts the difference for every matching pattern. */
  accept(observation: Observation, origin: Origin): boolean;
  /** Returns one error line for each pattern that none of the fixed test cases (the "witnesses") has matched. */
  describeUnwitnessed(): readonly string[];
  /**
   * Returns one error line for each pattern that matched more than its maximum share of the `sampleSize` random
   * requests or histories.
   */
  describeExcesses(sampleSize: number): readonly string[];
}

/**
 * Returns the largest number of matches that chance can explain: three standard deviations above the expected number,
 * plus 2 to allow for small samples.
 */
export function allowedCount(maxShare: number, sampleSize: number): number {
  const expected = maxShare * sampleSize;
  return Math.floor(expected + 3 * Math.sqrt(expected) + 2);
}

/**
 * Counts the requests that matched the pattern of an accepted difference. The test case with the most matches adds only
 * 1 to the count, because a single unusual object can make all later requests of its case differ.
 */
function countMatches(stepsByCase: ReadonlyMap<unknown, ReadonlySet<number>>): number {
  const counts = [...stepsByCase.values()].map(({ size }) => size).sort((a, b) => b - a);
  return counts.reduce((sum, count, rank) => sum + (rank === 0 ? 1 : count), 0);
}

export function createTally(patterns: readonly Pattern[]): Tally {
  const rows = patterns.map((pattern) => ({
    pattern,
    isWitnessed: false,
    stepsByCase: new Map<unknown, Set<number>>(),
  }));
  return {
    accept(observation, origin) {
      const matching = rows.filter(({ pattern }) => pattern.matches(observation));
      for (const row of matching) {
        if (origin === 'witness') row.isWitnessed = true;
        else row.stepsByCase.set(origin.case, (row.stepsByCase.get(origin.case) ?? new Set<number>()).add(origin.step));
      }
      return matching.length > 0;
    },
    describeUnwitnessed: () =>
      rows
        .filter(({ isWitnessed }) => !isWitnessed)
        .map(
          ({ pattern }) =>
            `No witness matches the pattern ${pattern.text}: delete it from test/differential/accepted.md, or add a witness.`,
        ),
    describeExcesses: (sampleSize) =>
      rows.flatMap(({ pattern, stepsByCase }) => {
        const [count, allowed] = [countMatches(stepsByCase), allowedCount(pattern.maxShare, sampleSize)];
        return count > allowed
          ? [`The pattern ${pattern.text} covers ${count} of ${sampleSize}, and its share allows ${allowed}.`]
          : [];
      }),
  };
}
