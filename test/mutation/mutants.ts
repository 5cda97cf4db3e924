/**
 * Finds the mutants of source files and plants them, with Stryker's instrumenter and all of its mutators.
 *
 * All mutants of a sample are planted together, each behind a switch, so that the code is compiled and bundled once. The switches read
 * a control directory and no environment variable, because many tests start processes with an environment of their own:
 * - the file `active` holds the id of the mutant that is switched on, or nothing;
 * - each process appends the id of every switch that it reaches to the file `reached`.
 */
import { Instrumenter } from '@stryker-mutator/instrumenter';

export interface Source {
  /** The path in the repository. */
  readonly name: string;
  readonly content: string;
}

type Instrumented = Awaited<ReturnType<Instrumenter['instrument']>>;

/** One change to the source. Its lines and columns count from 0. */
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

/** The two functions that Stryker's instrumented code calls. In a browser, which has no `process`, no mutant is active. */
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
 * Plants `sample`, which `findMutants` found in `sources`.
 * @returns the TypeScript of the files that have changed, and the sample again with the ids that its switches have there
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
  // Stryker plants every mutant within the given ranges. Those outside the sample are never switched on.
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
