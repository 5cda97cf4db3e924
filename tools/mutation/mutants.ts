/**
 * Finds the possible mutants of source files and inserts them into the code, using Stryker's instrumenter with all of
 * its mutators.
 *
 * All mutants of a sample are inserted at once, each behind a run-time switch, so that the code is compiled and bundled
 * only once. The switches use files in a control directory rather than environment variables, because many tests start
 * processes with their own environment:
 * - The file `active` contains the ID of the mutant that is switched on, or is empty.
 * - Each process appends the ID of every switch that it executes to the file `reached`.
 */
import { Instrumenter } from '@stryker-mutator/instrumenter';

export interface Source {
  /** The file's path, relative to the repository's root. */
  readonly name: string;
  readonly content: string;
}

type Instrumented = Awaited<ReturnType<Instrumenter['instrument']>>;

/** One mutation of a source file. Its line and column numbers are zero-based. */
export type Mutant = Instrumented['mutants'][number];

const silent = (): void => undefined;
const logger = { debug: silent, info: silent, warn: console.warn, isDebugEnabled: () => false };
const instrumenter = new Instrumenter(logger as unknown as ConstructorParameters<typeof Instrumenter>[0]);
const options = { plugins: null, excludedMutations: [], ignorers: [], noHeader: true };

/** Returns every mutant that Stryker can make of `sources`, in the order of the files. */
export async function findMutants(sources: readonly Source[]): Promise<readonly Mutant[]> {
  const files = sources.map((source) => ({ ...source, mutate: true }));
  return (await instrumenter.instrument(files, options)).mutants;
}

/**
 * Returns the source of the functions that Stryker's instrumented code calls to check and record mutants. In a browser,
 * which has no `process`, no mutant is ever active.
 */
function switches(controlDirectory: string): string {
  return `
    function stryControl() {
      const fs = globalThis.process?.getBuiltinModule('node:fs');
      const directory = ${JSON.stringify(controlDirectory)};
      return (globalThis.stryState ??= { fs, directory, active: fs?.readFileSync(directory + '/active', 'utf8'), reached: new Set() });
    }
    function stryMutAct_9fa48(id) { return stryControl().active === id; }
    function stryCov_9fa48(...ids) {
      const { fs, directory, reached } = stryControl();
      for (const id of ids.filter((one) => !reached.has(one))) {
        reached.add(id);
        fs?.appendFileSync(directory + '/reached', id + '\\n');
      }
    }`;
}

const describeChange = ({ fileName, location: { start, end }, replacement }: Mutant): string =>
  [fileName, start.line, start.column, end.line, end.column, replacement].join(':');

/**
 * Inserts the mutants of `sample`, which `findMutants` found in `sources`, into the source code.
 * @returns the TypeScript of the changed files, and the sample's mutants with the IDs that their switches have in that
 *   code
 */
export async function plantMutants(
  sample: readonly Mutant[],
  { sources, controlDirectory }: { readonly sources: readonly Source[]; readonly controlDirectory: string },
): Promise<{ readonly files: readonly Source[]; readonly mutants: readonly Mutant[] }> {
  const affected = sources
    .map((source) => ({
      ...source,
      mutate: sample.filter(({ fileName }) => fileName === source.name).map(({ location }) => location),
    }))
    .filter(({ mutate }) => mutate.length > 0);
  const { files, mutants } = await instrumenter.instrument(affected, options);
  // Stryker inserts every possible mutant within the given source ranges, so look up the ones in `sample`. The others
  // are never switched on.
  const planted = new Map(mutants.map((mutant) => [describeChange(mutant), mutant]));
  return {
    files: files.map(({ name, content }) => ({ name, content: `${content}\n${switches(controlDirectory)}` })),
    mutants: sample.map((mutant) => {
      const found = planted.get(describeChange(mutant));
      if (!found) throw new Error(`Stryker did not plant the mutant ${describeChange(mutant)}`);
      return found;
    }),
  };
}
